internal import Glibc
internal import Platform

/// The script that is Postgres' `archive_command` while the cluster has a repository
/// (docs/internals/archive.md: Pushing WAL).
///
/// It pushes a lone segment directly, and a queue in parallel by pgBackRest's asynchronous mode. Either way
/// it succeeds only for a segment that is in the repository.
package struct PushScript {
    private let tool: PgBackRest

    package init(_ tool: PgBackRest) { self.tool = tool }

    private var path: String { tool.directory + "/pgbackrest.sh" }
    /// Holds the results of the asynchronous mode, which Postgres has yet to ask for.
    private var spool: String { tool.directory + "/archive" }
    private var logFile: String {
        tool.instance.logFile(of: "archive-push") ?? tool.directory + "/archive-push.log"
    }

    package var archiveCommand: String {
        "/bin/sh \(path.shellQuoted.replacing("%", with: "%%")) archive-push %p"
    }

    /// While the asynchronous process holds its lock it may be at the same file, so no push is direct.
    package func write() throws {
        try Files.makeDirectory(Files.directory(of: logFile))
        let text = """
            # Written by matriarchd. With other arguments than those of archive_command it is pgBackRest.
            run() { \(tool.shellWords) "$@"; }
            test $# = 2 || { run "$@"; exit; }
            file=$2 mode=--no-archive-async
            set -- pg_wal/archive_status/*.ready
            test $# -gt 1 && mode=--archive-async
            set -- \(tool.directory.shellQuoted)/*-archive*.lock
            test -e "$1" && mode=--archive-async
            said=$(run $mode archive-push "$file" 2>&1)
            status=$?
            test -z "$said" || printf '%s\\n' "$said" >&2
            test $status = 0 || printf '%s\\n' "$said" >\(logFile.shellQuoted)
            exit $status

            """
        try Files.replaceIfDifferent(path, text)
    }

    /// pgBackRest's error in the last push that failed; nil when none is kept.
    package var lastError: String? {
        guard let said = try? Files.readText(logFile), !said.allSatisfy(\.isWhitespace) else { return nil }
        let advice =
            said.contains("different checksum")
            ? "; another Postgres archives this timeline: stop it, then run `matriarch switchover`" : ""
        return "\(BackupError(.status(1), said: tool.withoutSecrets(said)))\(advice) (log: \(logFile))"
    }

    /// Ends the asynchronous processes, which outlive Postgres, and forgets their results. They must not read
    /// WAL that a rewind rewrites, and a name may mean other WAL after an upgrade.
    func endWorkers() throws {
        let names = Files.isDirectory(tool.directory) ? try Files.list(tool.directory) : []
        let locks = names.filter { $0.contains("-archive") && $0.hasSuffix(".lock") }
        guard !locks.isEmpty || Files.exists(spool) else { return }
        for pid in try Files.list("/proc").compactMap({ Int32($0) }) {
            guard let words = ProcessTable.arguments(pid), words.contains("--config=\(tool.settingsFile)"),
                let command = words.first(where: { $0.hasPrefix("archive-push") }),
                let entry = ProcessTable.entry(pid), let process = try ProcessHandle(entry)
            else { continue }
            // The one that Postgres waits for exits with an error, and is run again.
            try process.signal(command == "archive-push" ? SIGTERM : SIGKILL)
            _ = process.waitUntilGone(until: Deadline.after(.seconds(1)))
        }
        for path in locks.map({ "\(tool.directory)/\($0)" }) + [spool] { try Files.removeTree(path) }
    }
}

extension PostgresInstance {
    /// Of the cluster's repository, for what needs no stanza.
    var pushScript: PushScript { PushScript(PgBackRest(self, stanza: "")) }
}

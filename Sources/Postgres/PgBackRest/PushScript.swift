internal import Glibc
package import Platform
internal import Supervision

/// The script that is Postgres' `archive_command` while the cluster has a repository
/// (docs/internals/archive.md: Pushing WAL).
///
/// It pushes a lone segment directly, and a queue in parallel by pgBackRest's asynchronous mode. Either way
/// it succeeds only for a segment that is in the repository.
package struct PushScript {
    private let tool: PgBackRest

    package init(_ tool: PgBackRest) { self.tool = tool }

    private var path: String { tool.directory + "/pgbackrest.sh" }
    /// With two repositories each has such a script, and the one at `path` calls both.
    private static let ownName = "own.sh"
    /// The script makes this file when only the other repository took a segment.
    private static let skipName = "skipped"
    /// No repository holds the other up for longer.
    private static let timeout = "/usr/bin/timeout --foreground --signal=KILL 70 "
    /// Holds the results of the asynchronous mode, which Postgres has yet to ask for.
    private var spool: String { tool.directory + "/archive" }
    private var logFile: String {
        let name = tool.directory.hasSuffix("-second") ? "archive-push-second" : "archive-push"
        return tool.instance.logFile(of: name) ?? tool.directory + "/archive-push.log"
    }

    package var archiveCommand: String {
        "/bin/sh \(path.shellQuoted.replacing("%", with: "%%")) archive-push %p"
    }

    /// Whether WAL goes to the other repository only, until `resume`.
    package var isSkipped: Bool { Files.exists("\(tool.directory)/\(Self.skipName)") }

    package func resume() throws(SystemError) {
        if isSkipped { try Files.removeDurably("\(tool.directory)/\(Self.skipName)") }
    }

    package func write() throws { try write(to: path, runner: "") }

    /// A segment counts as archived when one repository has it.
    func write(beside second: PgBackRest) throws {
        for tool in [tool, second] {
            try PushScript(tool).write(to: "\(tool.directory)/\(Self.ownName)", runner: Self.timeout)
        }
        let (own, skipped) = (Self.ownName, Self.skipName)
        let text = """
            # Written by matriarchd. This script archives WAL to two repositories. If one of the two fails,
            # the script skips it until matriarchd resumes it, or until the other one fails.
            one=\(tool.directory.shellQuoted) other=\(second.directory.shellQuoted)
            test -e "$one/\(skipped)" && swap=$one one=$other other=$swap
            case " $* " in *" archive-push "*) ;; *) exec /bin/sh "$one/\(own)" "$@" ;; esac
            /bin/sh "$one/\(own)" "$@" &
            job=$! second=untried
            test -e "$other/\(skipped)" || { /bin/sh "$other/\(own)" "$@"; second=$?; }
            wait $job
            first=$?
            if test $first = 0; then
                test $second = 0 || test $second = untried || : >"$other/\(skipped)"
                exit 0
            fi
            test $second = untried && { /bin/sh "$other/\(own)" "$@"; second=$?; }
            test $second = 0 || exit $first
            rm -f "$other/\(skipped)"
            : >"$one/\(skipped)"

            """
        try Files.replaceIfDifferent(path, text)
    }

    /// While the asynchronous process holds its lock it may be at the same file, so no push is direct.
    private func write(to path: String, runner: String) throws {
        try Files.makeDirectory(Files.directory(of: logFile))
        let text = """
            # Written by matriarchd. This script archives one WAL file when archive_command calls it.
            # Any other call is passed on to pgBackRest.
            run() { \(runner)\(tool.shellWords) "$@"; }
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
        var advice = ""
        if said.contains("different checksum") {
            advice =
                ". Cause: another Postgres archives this timeline to the same repository. (1) Stop that "
                + "server. If it is your other site, instead choose the site whose writes you give up, and "
                + "run `matriarch cluster demote` there. (2) In both cases, start a new timeline with "
                + "`matriarch switchover` in the cluster that you keep"
        } else if said.contains("FileMissingError"), said.contains("archive.info") {
            advice = PgBackRest.adviceOnEmptiness
        }
        let error = "\(BackupError(.status(1), said: tool.withoutSecrets(said)))"
        let shown = error.hasSuffix(":") ? String(error.dropLast()) : error
        return "\(shown)\(advice) (log: \(logFile))"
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
            _ = process.waitUntilGone(until: .after(.seconds(1)))
        }
        for path in locks.map({ "\(tool.directory)/\($0)" }) + [spool] { try Files.removeTree(path) }
    }
}

extension PostgresInstance {
    /// Of the cluster's repository, for what needs no stanza.
    var pushScript: PushScript { PushScript(PgBackRest(self, stanza: "")) }

    func endArchiveWorkers() throws {
        for rank in RepositoryRank.allCases {
            try PushScript(PgBackRest(self, stanza: "", rank: rank)).endWorkers()
        }
    }
}

internal import Glibc
package import Platform
internal import Supervision

/// Generates the shell script that serves as Postgres' `archive_command` while the cluster has a backup
/// repository (docs/internals/archive.md: Pushing WAL).
///
/// If only one segment is waiting, the script pushes it directly. If several are waiting, the script uses
/// pgBackRest's asynchronous mode, which pushes them in parallel. In both cases the script succeeds only once
/// the requested segment is in the repository.
package struct ArchivePushScript {
    private let tool: PgBackRest

    package init(_ tool: PgBackRest) { self.tool = tool }

    private var path: String { tool.directory + "/pgbackrest.sh" }
    /// The file name of the script that pushes to a single repository when the cluster has two. Each
    /// repository has such a script, and the main script at `path` calls both.
    private static let ownName = "own.sh"
    /// The name of the marker file that the script creates in a repository's local directory when a push to
    /// that repository failed but the push to the other repository succeeded.
    private static let skipName = "skipped"
    /// The name of the file that is replaced each time that a repository stops being skipped.
    private static let resumedName = "resumed"
    /// The command prefix that kills a push after 70 seconds. It is used with two repositories, so that a
    /// hanging repository can't delay archiving to the other one for longer.
    private static let timeout = "/usr/bin/timeout --foreground --signal=KILL 70 "
    /// pgBackRest's spool directory. It holds the results of asynchronous pushes until Postgres asks to
    /// archive those segments.
    private var spool: String { tool.directory + "/archive" }
    private var resumedFile: String { "\(tool.directory)/\(Self.resumedName)" }
    private var logFile: String {
        let name = tool.directory.hasSuffix("-second") ? "archive-push-second" : "archive-push"
        return tool.instance.logFile(of: name) ?? tool.directory + "/archive-push.log"
    }

    package var archiveCommand: String {
        "/bin/sh \(path.shellQuoted.replacing("%", with: "%%")) archive-push %p"
    }

    /// Whether the script skips this repository after a failed push, so that WAL goes only to the other
    /// repository. Calling `resume` ends the skipping.
    package var isSkipped: Bool { Files.exists("\(tool.directory)/\(Self.skipName)") }

    package func resume() throws(SystemError) {
        guard isSkipped else { return }
        try Files.removeDurably("\(tool.directory)/\(Self.skipName)")
        try Files.replace(resumedFile, "")
    }

    /// A value that changes each time that archiving to this repository resumes; nil if it never has. Polling
    /// `isSkipped` could miss a short outage, because the script also ends the skipping by itself.
    package var lastResumption: Files.FileVersionStamp? { Files.stamp(resumedFile) }

    package func write() throws { try write(to: path, runner: "") }

    /// Writes the scripts for a cluster with two repositories. The main script reports a segment as archived
    /// if at least one repository has the segment.
    func write(beside second: PgBackRest) throws {
        for tool in [tool, second] {
            try ArchivePushScript(tool).write(to: "\(tool.directory)/\(Self.ownName)", runner: Self.timeout)
        }
        let (own, skipped, resumed) = (Self.ownName, Self.skipName, Self.resumedName)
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
            test -e "$other/\(skipped)" && mv -f "$other/\(skipped)" "$other/\(resumed)"
            : >"$one/\(skipped)"

            """
        try Files.replaceIfDifferent(path, text)
    }

    /// Writes the script that pushes to this one repository, with the command prefix `runner` in front of
    /// pgBackRest.
    ///
    /// The script never pushes directly while pgBackRest's asynchronous process holds its lock, because that
    /// process may be pushing the same file.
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
            log=\(logFile.shellQuoted)
            if test $status != 0; then printf '%s\\n' "$said" >"$log"; elif test -s "$log"; then : >"$log"; fi
            exit $status

            """
        try Files.replaceIfDifferent(path, text)
    }

    /// Returns pgBackRest's error message from the latest push, with advice for known causes. Returns nil if
    /// that push succeeded, or if it ended more than `age` ago. An older error may belong to another
    /// incident, because a push that hangs leaves no error.
    package func lastError(within age: Duration) -> String? {
        guard let stamp = Files.stamp(logFile),
            WallClock.now().seconds - Int64(stamp.seconds) <= age.wholeSeconds + 1,
            let said = try? Files.readText(logFile), !said.allSatisfy(\.isWhitespace)
        else { return nil }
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

    /// Kills pgBackRest's `archive-push` processes for this repository, and deletes their locks and spooled
    /// results.
    ///
    /// The asynchronous processes keep running after Postgres has stopped. They must not read WAL that
    /// pg_rewind is rewriting. Their results must not be reused either, because after a major upgrade the
    /// same segment name can refer to different WAL.
    func endWorkers() throws {
        let names = Files.isDirectory(tool.directory) ? try Files.list(tool.directory) : []
        let locks = names.filter { $0.contains("-archive") && $0.hasSuffix(".lock") }
        guard !locks.isEmpty || Files.exists(spool) else { return }
        for pid in try Files.list("/proc").compactMap({ Int32($0) }) {
            guard let words = ProcessTable.arguments(pid), words.contains("--config=\(tool.settingsFile)"),
                let command = words.first(where: { $0.hasPrefix("archive-push") }),
                let entry = ProcessTable.entry(pid), let process = try ProcessHandle(entry)
            else { continue }
            // The foreground process, which Postgres' archiver is waiting for, gets SIGTERM. It then exits
            // with an error, and Postgres retries the push.
            try process.signal(command == "archive-push" ? SIGTERM : SIGKILL)
            _ = process.waitUntilGone(until: .after(.seconds(1)))
        }
        for path in locks.map({ "\(tool.directory)/\($0)" }) + [spool] { try Files.removeTree(path) }
    }
}

extension PostgresInstance {
    /// The push script of the cluster's first repository. It has no stanza name, and so is suitable only for
    /// uses that need none, such as reading `lastError`.
    var pushScript: ArchivePushScript { ArchivePushScript(PgBackRest(self, stanza: "")) }

    func endArchiveWorkers() throws {
        for rank in RepositoryOrdinal.allCases {
            try ArchivePushScript(PgBackRest(self, stanza: "", rank: rank)).endWorkers()
        }
    }
}

internal import Config
internal import Glibc
internal import Platform

/// The result of an attempt to put one WAL file into the archive.
enum ArchiveAttemptResult: Hashable {
    /// The archive has the file, either from this attempt or from an earlier one.
    case archived
    /// The archive already has a file of this name, but with different content.
    case differs
    /// The archive did not accept the file. It is unknown whether the archive is broken or already has a file
    /// of this name.
    case refused
    /// The attempt failed for the given reason, and the file does not count as archived.
    case failed(String)
}

/// Runs `archive_command` in the same way as Postgres' archiver: through a shell, in the data directory.
///
/// With two kinds of command, the agent can also find out whether the archive already has a file: a call of
/// pgBackRest, and a command that begins with `test ! -f PATH &&`.
struct ArchiveCommand {
    let text: String
    let context: OperationContext
    /// The timeout for one run of the command. The command is killed when the timeout expires.
    let limit: Duration

    struct TimedOut: Error {}

    /// The exit status with which pgBackRest reports that the archive has a file of the same name with a
    /// different checksum.
    private static let otherBytes: Int32 = 45
    /// The temporary path for a history file that is fetched from the archive. Postgres uses the same path
    /// during recovery, and so removes the file if the agent leaves it behind.
    private static let fetched = "pg_wal/RECOVERYHISTORY"

    static func doesNothing(_ text: String) -> Bool {
        let words = text.split(whereSeparator: \.isWhitespace)
        return ["", "true", "/bin/true", "/usr/bin/true", ":"].contains(words.joined(separator: " "))
    }

    /// Whether this command lets the agent distinguish "the archive already has a file of this name" from a
    /// real failure.
    var canInspectArchive: Bool { guardedPath != nil || pgBackRest != nil }

    /// Archives the file `name` from `pg_wal`.
    ///
    /// - Parameter isPlaceholder: Whether the file must not replace an archived file of the same name. This
    ///   applies to a placeholder, a history file that only fills an unused timeline number.
    func archive(_ name: String, isPlaceholder: Bool = false) throws -> ArchiveAttemptResult {
        if let guardedPath, let found = try look(for: name, at: guardedPath, isPlaceholder) { return found }
        if isPlaceholder, let pgBackRest, let found = try fetch(name, by: pgBackRest.get) { return found }
        let (exit, said) = try run(pgBackRest?.push ?? text, name)
        if exit.isSuccess { return .archived }
        if pgBackRest != nil {
            return exit == .status(Self.otherBytes) ? .differs : .failed("\(BackupError(exit, said: said))")
        }
        // A former primary may have archived the same file since the first check, which would explain the
        // failure.
        if let guardedPath, let found = try look(for: name, at: guardedPath, isPlaceholder) { return found }
        guard canInspectArchive else {
            Log.info("archive_command failed for a WAL file", [("file", name), ("error", said)])
            return .refused
        }
        return .failed("archive_command: \(cause(exit, said))")
    }

    /// Runs the operator's unmodified command on the file `name`, in order to capture its error message.
    ///
    /// - Returns: The error message; nil if the command succeeded, so that the archive has the file now.
    func failure(on name: String) throws -> String? {
        do {
            let (exit, said) = try run(text, name)
            return exit.isSuccess ? nil : cause(exit, said)
        } catch is TimedOut { return "the archive command did not finish within \(limit)" }
    }

    /// Builds the error message for a failed command from its exit status and its output.
    ///
    /// The message appears in the cluster status, which everybody can read, and a program may print its own
    /// arguments. So every word of the command that might be a secret is hidden. The full output goes only to
    /// a log file.
    private func cause(_ exit: ChildProcess.Exit, _ said: String) -> String {
        let words = text.split { $0.isWhitespace || "='\";&|".contains($0) }
            .filter { $0.count >= 6 && !$0.hasPrefix("/") && !$0.hasPrefix("-") && !$0.contains("%") }
        let hidden = SecretSettings.placeholder
        let lines = words.reduce(PostgresInstance.errorLines(said)) { $0.replacing($1, with: hidden) }
            .replacing(#/:\/\/[^\/@\s]*@/#, with: "://\(hidden)@")
        if lines.isEmpty { return "the archive command ended with \(exit) and printed no error message" }
        return lines.prefix(500) + context.instance.keepLog(of: "archive_command", said)
    }

    // MARK: test ! -f

    /// For a command that begins with `test ! -f PATH &&`, the unexpanded shell text of `PATH`; nil for any
    /// other command. Such a command fails if the file at `PATH` exists.
    private var guardedPath: Substring? {
        let test = #/\s*(?:test|\[)\s+!\s+-[ef]\s+([^&|;]*%f[^&|;\s]*)(?:\s+\])?\s*&&/#
        return text.prefixMatch(of: test)?.1
    }

    /// Compares the local WAL file `name` with the archived file at `path`. The comparison runs in a shell
    /// with a timeout, because an archive on a network file system may hang.
    ///
    /// An archived file of a different size is assumed to be compressed or encrypted, and counts as archived.
    /// The exception is a file that equals the beginning of the local file: that copy is incomplete.
    ///
    /// - Returns: Nil if the archive has no file at `path`.
    private func look(for name: String, at path: Substring, _ isPlaceholder: Bool) throws
        -> ArchiveAttemptResult?
    {
        let script = """
            set -- \(path); test -e "$1" || exit 10
            own=$(stat -c %%s %p) && size=$(stat -Lc %%s "$1") || exit 1
            test $size -lt $own && cmp -s -n $size %p "$1" && exit 11
            test $size != $own || cmp -s %p "$1" || test $? != 1 || exit \(Self.otherBytes)
            """
        let exit = try run(script, name).exit
        switch exit {
        case .status(10): return nil
        case .status(0): return .archived
        case .status(11), .status(Self.otherBytes):
            if isPlaceholder { return .archived }
            return exit == .status(11)
                ? .failed("the archive has an incomplete copy of this file: remove that copy") : .differs
        default:
            return .failed(
                "could not check whether the archive already has this file: the check ended with \(exit)")
        }
    }

    // MARK: pgBackRest

    /// The `archive-push` and `archive-get` commands that are derived from the operator's pgBackRest command;
    /// nil if the command does not call `pgbackrest archive-push`.
    ///
    /// The push is made synchronous, because an asynchronous push handles only files with a `.ready` status
    /// file. The options that are specific to a push are removed from `archive-get`, which would reject them.
    private var pgBackRest: (push: String, get: String)? {
        guard let call = text.firstMatch(of: #/(pgbackrest[^&|;]*\s)archive-push(\s[^&|;>]*)/#) else {
            return nil
        }
        let asynchronous = #/\s--(?:(?:no-)?archive-async\S*|spool-path[=\s]\S+)/#
        let ofPush = #/\s--(?:compress-\w+[=\s]|(?:no-)?(?:compress|archive-(?:push|header|mode|check)))\S*/#
        let (before, after) = (text[..<call.range.lowerBound], text[call.range.upperBound...])
        let push = String(call.0).replacing(asynchronous, with: "")
            .replacing(#/\sarchive-push\s/#, with: " archive-push --no-archive-async ")
        let options = "\(call.1)archive-get\(call.2)".replacing(asynchronous, with: "")
        let get = options.replacing(ofPush, with: "")
            .replacing(#/"%p"|'%p'|\S*%p/#, with: "%f \(Self.fetched)")
        return ("\(before)\(push)\(after)", "\(before)\(get)")
    }

    /// Checks whether pgBackRest's repository has the history file `name`, by fetching the file. This check
    /// comes before a push, because pgBackRest would overwrite an archived history file.
    ///
    /// - Returns: Nil if the repository lacks the file.
    private func fetch(_ name: String, by command: String) throws -> ArchiveAttemptResult? {
        let (exit, said) = try run(command, name)
        try Files.removeDurably(context.instance.data(Self.fetched))
        if exit == .status(1) { return nil }
        return exit.isSuccess ? .archived : .failed("\(BackupError(exit, said: said))")
    }

    // MARK: the shell

    private func run(_ command: String, _ name: String) throws -> (exit: ChildProcess.Exit, said: String) {
        try context.cancellation.check("archiving")
        let expanded = command.replacing("%%", with: "\0").replacing("%p", with: "pg_wal/\(name)")
            .replacing("%f", with: name).replacing("\0", with: "%")
        let child = try ChildProcess.spawn(
            executable: "/bin/sh", arguments: ["-c", expanded],
            workingDirectory: context.instance.dataDirectory, standardOutput: .capture(limit: 4096),
            standardError: .capture(limit: 4096), deathSignal: SIGKILL)
        let exit = try child.finish(
            until: .after(limit), every: .milliseconds(10), stopping: (SIGKILL, .seconds(1)),
            isWanted: { !context.cancellation.isCancelled })
        if let exit { return (exit, child.captured(.error) + "\n" + child.captured(.output)) }
        try context.cancellation.check("archiving")
        throw TimedOut()
    }
}

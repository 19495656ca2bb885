internal import Glibc
internal import Platform

/// What became of a WAL file that was offered to the archive.
enum ArchiveVerdict: Hashable {
    /// The archive has the file, from now or from before.
    case archived
    /// The archive keeps other bytes under this name.
    case differs
    /// The archive did not take the file, and does not say whether it has the name already.
    case refused
    /// The archive lacks the file.
    case failed(String)
}

/// Runs `archive_command` as Postgres' archiver does: by a shell in the data directory.
///
/// Two kinds of command tell what the archive has: pgBackRest, and one that begins with `test ! -f PATH &&`.
struct ArchiveCommand {
    let text: String
    let context: OperationContext
    /// A command that runs longer is killed.
    let limit: Duration

    struct TimedOut: Error {}

    /// pgBackRest's exit status for a name that it has with another checksum.
    private static let otherBytes: Int32 = 45
    /// Postgres' own name for a fetched history file. It removes a leftover.
    private static let fetched = "pg_wal/RECOVERYHISTORY"

    static func doesNothing(_ text: String) -> Bool {
        let words = text.split(whereSeparator: \.isWhitespace)
        return ["", "true", "/bin/true", "/usr/bin/true", ":"].contains(words.joined(separator: " "))
    }

    /// Whether a name that the archive has can be told from a failure.
    var canLook: Bool { guardedPath != nil || pgBackRest != nil }

    /// - Parameter isPlaceholder: the file must not replace one of the same name.
    func archive(_ name: String, isPlaceholder: Bool = false) throws -> ArchiveVerdict {
        if let guardedPath, let found = try look(for: name, at: guardedPath, isPlaceholder) { return found }
        if isPlaceholder, let pgBackRest, let found = try fetch(name, by: pgBackRest.get) { return found }
        let (exit, said) = try run(pgBackRest?.push ?? text, name)
        if exit.isSuccess { return .archived }
        if pgBackRest != nil {
            return exit == .status(Self.otherBytes) ? .differs : .failed("\(BackupError(exit, said: said))")
        }
        // A former primary may have been quicker.
        if let guardedPath, let found = try look(for: name, at: guardedPath, isPlaceholder) { return found }
        guard canLook else {
            Log.info("archive_command failed for a WAL file", [("file", name), ("error", said)])
            return .refused
        }
        return .failed("archive_command: \(cause(exit, said))")
    }

    /// Runs the command as it is.
    ///
    /// - Returns: its error; nil when the archive has the file now.
    func failure(on name: String) throws -> String? {
        do {
            let (exit, said) = try run(text, name)
            return exit.isSuccess ? nil : cause(exit, said)
        } catch is TimedOut { return "the archive command did not finish within \(limit)" }
    }

    /// Everybody can read the status, and a program may repeat its arguments. So the words of the command
    /// that might be secrets are hidden, and only the kept log has them.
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

    /// The shell's word for the file whose existence makes the command refuse.
    private var guardedPath: Substring? {
        let test = #/\s*(?:test|\[)\s+!\s+-[ef]\s+([^&|;]*%f[^&|;\s]*)(?:\s+\])?\s*&&/#
        return text.prefixMatch(of: test)?.1
    }

    /// A shell looks, because an archive on the network may hang. A file of another size is compressed or
    /// encrypted, unless it is the beginning of ours.
    ///
    /// - Returns: nil when there is no such file.
    private func look(for name: String, at path: Substring, _ isPlaceholder: Bool) throws -> ArchiveVerdict? {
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

    /// An asynchronous push would wait for a `.ready` mark. A fetch refuses the options of a push.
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

    /// pgBackRest overwrites history files, so it is asked first.
    ///
    /// - Returns: nil when it lacks the file.
    private func fetch(_ name: String, by command: String) throws -> ArchiveVerdict? {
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

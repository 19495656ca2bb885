internal import Glibc
internal import Platform
internal import Supervision

/// Runs pg_basebackup or pg_rewind against another member, and reports the program's progress.
struct TransferProgramRunner {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// How often the operation checks for cancellation while the program runs.
    private static let pollInterval = Duration.milliseconds(200)
    /// The poll interval during a dry run. It is short, so that the program is stopped soon after it has
    /// begun to copy files.
    private static let dryRunInterval = Duration.milliseconds(5)
    private static let captureBytes = 64 * 1024

    /// Runs the program until it exits, and reports its progress. Throws if the program fails or the
    /// operation is cancelled.
    ///
    /// - Parameters:
    ///   - isDryRun: whether to stop the program as soon as it begins to copy files.
    ///   - onOutput: receives each piece of the program's standard error as it arrives.
    /// - Returns: the lines of the program's standard error, without the progress lines.
    func run(
        _ program: String, _ arguments: [String], from source: Upstream, _ doing: String,
        isDryRun: Bool = false, onOutput: ((ArraySlice<UInt8>) -> Void)? = nil
    ) throws -> [String] {
        let passwords = instance.runtimeDirectory + "/copy.pgpass"
        try Files.replaceDurably(passwords, Array(source.passwordLine.utf8))
        defer { try? Files.removeDurably(passwords) }
        var environment = PostgresInstance.plainEnvironment
        environment["PGPASSFILE"] = passwords
        environment["PGOPTIONS"] = SessionOptions.unprivileged(on: instance.version)
        let child = try ChildProcess.spawn(
            executable: instance.program(program), arguments: arguments, environment: environment,
            standardOutput: .discard, standardError: .capture(limit: Self.captureBytes),
            deathSignal: SIGKILL)
        var isFarEnough = false
        var pace = TransferTimeEstimator()
        let exit = try child.finish(every: isDryRun ? Self.dryRunInterval : Self.pollInterval) {
            !isFarEnough && !context.cancellation.isCancelled
        } onOutput: { _, piece in
            onOutput?(piece)
            guard let progress = Self.progress(String(decoding: piece, as: UTF8.self)) else { return }
            if isDryRun { isFarEnough = true } else { context.tell(.copied(pace.timing(progress))) }
        }
        if exit == nil { try context.cancellation.check(doing) }
        let said = child.captured(.error).split(whereSeparator: \.isNewline).map(String.init)
            .filter { !$0.contains(" kB (") && !$0.hasSuffix("not removed at user's request") }
        guard isFarEnough || exit?.isSuccess == true else {
            let text = said.joined(separator: "\n")
            throw PostgresError.refused(doing, instance.cause(ofFailed: program, saying: text))
        }
        return said
    }

    /// Parses the last progress line in `text`, such as "23456/40960 kB (57%), 0/1 tablespace". Returns nil
    /// if `text` has no progress line.
    static func progress(_ text: String) -> TransferProgress? {
        guard let match = text.matches(of: #/(\d+)\/(\d+) kB/#).last, let done = UInt64(match.1),
            let all = UInt64(match.2)
        else { return nil }
        return TransferProgress(bytes: done << 10, total: all << 10)
    }
}

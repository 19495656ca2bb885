internal import Glibc
internal import Platform
internal import Supervision

/// Finds out why Postgres does not start (docs/internals/postgres.md: Failed starts).
///
/// The agent cannot read the server log, so the start is repeated with the server log in a file.
struct TrialStart {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// The time for replay to reach the record at which it fails.
    private static let trialTimeout = Duration.seconds(30)
    private static let unknownReason =
        "the cause is unknown, since a test start of Postgres printed no error message: see the server log"
    private static let serverLogLimit = 4 << 20
    /// Each line begins with the kind of its process.
    private static let logging = PrivateServer.messages + [("log_line_prefix", "%b: ")]

    /// Builds the error for a Postgres that ended right after its start.
    func startFailure(_ arguments: [String], standby: Bool) throws -> PostgresError {
        let taken = takenPort.map { "another process listens on \($0) (ss -ltnp shows it)" }
        let message = try taken ?? trialStart(arguments, standby: standby)
        return PostgresError.refused(
            "starting Postgres", "Postgres exited at startup: \(message ?? Self.unknownReason)")
    }

    /// Starts Postgres, and stops it again if it comes up.
    ///
    /// - Returns: the message with which Postgres ended; nil when it came up.
    func trialStart(_ arguments: [String], standby: Bool) throws -> String? {
        let serverLog = instance.runtimeDirectory + "/trial-start.log"
        try Files.replace(serverLog, "")
        let environment = context.gate.environment.merging(["MATRIARCH_START_LOG": serverLog]) { $1 }
        _ = try context.guardEndpoint.start(
            standby: standby, arguments + ManagedSettings.asArguments(Self.logging), environment)
        let (began, limit) = (BootClock.now(), Deadline.after(Self.trialTimeout))
        while try context.guardEndpoint.state().postmaster != nil {
            let report = context.statusQuery.look()
            let isUp =
                report?.state == .primary || report?.hasReplayedAll == true || report?.awaitsLog == true
            if isUp || limit.isPast || context.cancellation.isCancelled {
                try Shutdown(context: context).stop(Self.trialTimeout)
                return nil
            }
            Deadline.pause(Deadline.rest(since: began, within: OperationContext.startPollInterval))
        }
        let text = String(
            decoding: try Files.read(serverLog, at: 0, count: Self.serverLogLimit), as: UTF8.self)
        return Self.fatalMessage(in: text) ?? Self.unknownReason
    }

    /// The first error that ended a process of the server itself, with its detail, hint and context.
    private static func fatalMessage(in serverLog: String) -> String? {
        let own = serverLog.split(separator: "\n").compactMap { line in
            line.wholeMatch(of: #/(?:postmaster|startup|checkpointer|background writer): (.*)/#)
                .map { SecretSettings.hidden(in: $0.1) }
        }
        let first =
            own.firstIndex { $0.hasPrefix("FATAL:") || $0.hasPrefix("PANIC:") }
            ?? own.firstIndex { $0.contains("terminated by signal") || $0.contains("exited with exit code") }
        guard let first else { return nil }
        let more = own[(first + 1)...].prefix { line in
            ["DETAIL:", "HINT:", "CONTEXT:"].contains { line.hasPrefix($0) }
        }
        return String(([own[first]] + more).joined(separator: " ").replacing(":  ", with: ": ").prefix(600))
    }

    /// The listen address that another process has taken, if any.
    private var takenPort: SocketAddress? {
        for address in SocketAddress.listening(
            on: instance.listenAddresses, port: UInt16(clamping: instance.port))
        {
            do { close(try Sockets.listen(on: address)) } catch {
                if error.code == EADDRINUSE { return address }
            }
        }
        return nil
    }
}

internal import Config
internal import Glibc
internal import Platform
internal import Supervision

/// Finds out why Postgres does not start (docs/internals/postgres.md: Failed starts).
///
/// The agent cannot read the normal server log, so it repeats the start with the server log redirected to a
/// file.
struct TrialStart {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// How long the trial start may run, which gives replay time to reach a WAL record that makes it fail.
    private static let trialTimeout = Duration.seconds(30)
    private static let unknownReason =
        "the cause is unknown, since a test start of Postgres printed no error message: see the server log"
    private static let serverLogLimit = 4 << 20
    /// The logging settings for the trial start. Each log line begins with the backend type of its process,
    /// which `fatalMessage` relies on.
    private static let logging = TemporaryPostgresServer.messages + [("log_line_prefix", "%b: ")]

    /// Returns the error to report for a Postgres that exited right after its start. The cause is either a
    /// port that is in use, or the message from a trial start.
    func startFailure(_ arguments: [String], standby: Bool) throws -> PostgresError {
        let taken = takenPort.map { "another process listens on \($0) (ss -ltnp shows it)" }
        let message = try taken ?? trialStart(arguments, standby: standby)
        return PostgresError.refused(
            "starting Postgres", "Postgres exited at startup: \(message ?? Self.unknownReason)")
    }

    /// Starts Postgres with its log in a file, and stops Postgres again if the start succeeds.
    ///
    /// - Returns: the error message with which Postgres exited, or nil if Postgres kept running.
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
            Deadline.pause(
                Deadline.growingPollInterval(since: began, within: OperationContext.startPollInterval))
        }
        let text = String(
            decoding: try Files.read(serverLog, at: 0, count: Self.serverLogLimit), as: UTF8.self)
        return Self.fatalMessage(in: text) ?? Self.unknownReason
    }

    /// Returns the first fatal error of the postmaster, startup process, checkpointer or background writer in
    /// `serverLog`, with its DETAIL, HINT and CONTEXT lines.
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

    /// The first of Postgres's listen addresses whose port another process is using, or nil if the port is
    /// free on all of them.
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

internal import Platform
internal import Supervision

/// Everything that an operation on the local Postgres, such as a start, promotion or clone, needs while it
/// runs on a worker thread.
struct OperationContext {
    let instance: PostgresInstance
    let guardEndpoint: GuardEndpoint
    let verified: OperationCache
    let cancellation: Cancellation
    /// Sends a progress message or a note from the operation to the agent's event loop.
    let tell: @Sendable (OperationMessage) -> Void
    /// The status query of the worker thread that runs this operation. Its database session may be reused by
    /// the thread's next operation.
    let statusQuery: StatusQuery
    var catalogArchives: CatalogArchiveSource?
    /// The marker statement of the `LISTEN` sessions that a drain must not terminate. See
    /// `PostgresExecutor.listenerMark`.
    var listenerMark: String?
    var renewal = RenewableCredentials()

    var gate: WALReceiverGate { WALReceiverGate(instance: instance) }
    var settings: ManagedSettings { ManagedSettings(instance: instance) }
    var wal: WALDirectory { WALDirectory(instance.dataDirectory) }

    /// The shortest and the longest poll interval while waiting for Postgres to start, or for a standby's WAL
    /// position to become final.
    static let startPollInterval = Duration.milliseconds(10)...(.milliseconds(500))

    /// Returns a report of the current state of Postgres, or an `unresponsive` report if Postgres does not
    /// answer within two seconds.
    ///
    /// The `unresponsive` report has the timestamp zero, so that it never replaces another report. Only
    /// `PostgresPoller`, which waits longer, decides that Postgres hangs.
    static func report(by statusQuery: StatusQuery) -> PostgresReport {
        let looked = ProgressTimeout.run(.seconds(2), every: .milliseconds(50)) { _ in statusQuery.look() }
        guard var report = looked else { return PostgresReport(state: .unresponsive, takenAt: .zero) }
        // If Postgres has refused this login, the poller's open session knows more.
        if report.error != nil, report.state == .primary || report.state == .standby {
            report.takenAt = .zero
        }
        return report
    }

    /// Opens a session on the local Postgres as the agent's own role.
    func openSession() throws(PostgresError) -> Connection {
        try instance.openSession(until: .after(.seconds(5)))
    }

    /// Opens a session as the replication role on another server, such as the source of a clone or a rewind.
    func openSession(at source: Upstream) throws(PostgresError) -> Connection {
        try renewal.current(source, from: instance).session(from: instance, until: .after(.seconds(15)))
    }

    /// Logs a message for the operator, and sends it to the agent as an `OperationMessage.note`.
    func note(_ text: String) {
        Log.notice(text)
        tell(.note(text))
    }

    /// Logs and reports `text`, unless it equals the previous text for `topic`. A nil `text` reports nothing
    /// and clears the previous text.
    func note(_ text: String?, ifNewAbout topic: String) {
        if verified.isNews(topic, text), let text { note(text) }
    }

    func acceptsSessions() -> Bool {
        (try? instance.openSession(until: .after(.seconds(1)))) != nil
    }

    private static let queryTimeout = Duration.seconds(10)

    /// The deadline of an ordinary query that begins now.
    var deadline: Deadline { Deadline.after(Self.queryTimeout) }

    func requireStopped(_ doing: String) throws {
        if try guardEndpoint.state().postmaster != nil {
            throw PostgresError.refused(
                doing, "Postgres is running in the data directory and must be stopped first")
        }
        try requireNoOtherPostmaster(doing)
        try instance.endArchiveWorkers()
    }

    /// Throws if a Postgres that the guard (the agent's supervisor process for Postgres) did not start is
    /// running in the data directory. The agent never stops such a server, and never changes its files.
    func requireNoOtherPostmaster(_ doing: String) throws {
        guard let other = Postmaster.find(instance) else { return }
        throw PostgresError.refused(
            doing,
            "Postgres process \(other.entry.pid), which the guard did not start, is running in "
                + "\(instance.dataDirectory): stop it (pg_ctl stop -D \(instance.dataDirectory))")
    }
}

/// The error of an operation that can never succeed, so that retrying is useless.
struct PermanentFailure: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}

internal import Platform
internal import Supervision

/// What every operation works with while it runs on a worker thread.
struct OperationContext {
    let instance: PostgresInstance
    let guardEndpoint: GuardEndpoint
    let verified: Verified
    let cancellation: Cancellation
    let tell: @Sendable (OperationMessage) -> Void
    /// The lane's own status query, whose session may serve the next operation too.
    let statusQuery: StatusQuery
    var catalogArchives: CatalogArchiveSource?
    /// See `PostgresExecutor.listenerMark`.
    var listenerMark: String?
    var renewal = LoginRenewal()

    var gate: Gate { Gate(instance: instance) }
    var settings: ManagedSettings { ManagedSettings(instance: instance) }
    var wal: WALDirectory { WALDirectory(instance.dataDirectory) }

    /// The bounds of the poll interval while Postgres starts or settles.
    static let startPollInterval = Duration.milliseconds(10)...(.milliseconds(500))

    /// Reports the current state, or `unresponsive` when Postgres does not answer. That report is dated back
    /// so that it replaces no other: the poller, which waits longer, decides when Postgres hangs.
    static func report(by statusQuery: StatusQuery) -> PostgresReport {
        Wait.run(.seconds(2), every: .milliseconds(50)) { _ in statusQuery.look() }
            ?? PostgresReport(state: .unresponsive, takenAt: .zero)
    }

    /// Opens a session as the agent's own role.
    func openSession() throws(PostgresError) -> Connection {
        try instance.openSession(until: .after(.seconds(5)))
    }

    /// Opens a session as the replication role on the source of a clone or a rewind.
    func openSession(at source: Upstream) throws(PostgresError) -> Connection {
        try renewal.current(source, from: instance).session(from: instance, until: .after(.seconds(15)))
    }

    func note(_ text: String) {
        Log.notice(text)
        tell(.note(text))
    }

    /// Notes a text unless it was the last one under this topic. Nil means that there is nothing to report.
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

    /// The agent neither changes files under a Postgres that somebody else started nor stops it.
    func requireNoOtherPostmaster(_ doing: String) throws {
        guard let other = Postmaster.find(instance) else { return }
        throw PostgresError.refused(
            doing,
            "Postgres process \(other.entry.pid), which the guard did not start, is running in "
                + "\(instance.dataDirectory): stop it (pg_ctl stop -D \(instance.dataDirectory))")
    }
}

/// The error of an operation that cannot succeed however often it is tried.
struct Impossible: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}

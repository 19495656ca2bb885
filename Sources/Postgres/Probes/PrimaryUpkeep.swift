internal import Platform
internal import Synchronization

/// Undoes at a primary what users did there and what can't wait for the next order: a subscription that would
/// lose rows in a failover, and a dropped database that the agent's sessions were in.
///
/// It has a thread only while there is something to do. Neither the poller nor the opening of a primary waits
/// for it, since a lock may hold it up.
final class PrimaryUpkeep: Sendable {
    /// The pause after a failed attempt.
    private static let retry = Duration.seconds(5)

    private struct State {
        var isRunning = false
        var notBefore = Instant.zero
        var lastFailure: String?
    }

    private let instance: PostgresInstance
    private let tell: @Sendable (String) -> Void
    private let state = Mutex(State())

    /// - Parameter tell: what was done or failed, for people; called on another thread.
    init(instance: PostgresInstance, tell: @escaping @Sendable (String) -> Void) {
        self.instance = instance
        self.tell = tell
    }

    /// Begins a round, unless one runs.
    ///
    /// - Parameter isQuorum: commits wait for standbys, and those of subscriptions shall as well.
    func begin(isQuorum: Bool) {
        let isDue = state.withLock { state in
            guard !state.isRunning, state.notBefore.isPast else { return false }
            state.isRunning = true
            return true
        }
        guard isDue else { return }
        do {
            try Thread.start(name: "pg-upkeep") { [self] in end(round(isQuorum: isQuorum)) }.detach()
        } catch { end(error.description) }
    }

    private func end(_ failure: String?) {
        let isNews = state.withLock { state in
            defer { state.lastFailure = failure }
            state.isRunning = false
            state.notBefore = failure == nil ? .zero : Deadline.after(Self.retry)
            return failure != state.lastFailure
        }
        if isNews, let failure { tell(failure) }
    }

    /// - Returns: the first failure.
    private func round(isQuorum: Bool) -> String? {
        do throws(PostgresError) {
            let session = try instance.openSession(until: deadline)
            let weak = isQuorum ? try session.query(Self.weakSubscriptions, until: deadline).cells : []
            let failures = weak.compactMap { secure($0[0] ?? "", in: $0[1] ?? "") }
            if session.isBorrowed { _ = try AgentDatabase(instance: instance).leave(session) }
            return failures.first
        } catch { return "the agent's periodic maintenance of the primary failed: \(error)" }
    }

    private var deadline: Deadline { Deadline.after(.seconds(10)) }

    // MARK: subscriptions

    /// Selects the quoted names and databases of such subscriptions. An apply worker tells its publisher that
    /// a transaction is safe once its own commit returns, and by default that commit waits for no standby.
    static let weakSubscriptions = """
        select quote_ident(subname), datname from pg_subscription join pg_database d on d.oid = subdbid
        where \(SynchronousSettings.isUnsafe("subsynccommit"))
        """

    /// - Returns: why it failed; nil when it did not.
    private func secure(_ subscription: String, in database: String) -> String? {
        let name = "subscription \(subscription) in database \(database)"
        var parameters = instance.localParameters
        parameters["options"]? += SessionOptions.text(["lock_timeout=2s"])
        do throws(PostgresError) {
            let session = try Connection.open(parameters, inOneOf: [database], until: deadline)
            let statement = "alter subscription \(subscription) set (synchronous_commit = on)"
            _ = try session.query(statement, until: deadline)
            tell(
                "synchronous_commit was set to on for \(name), so that a failover loses none of the "
                    + "subscription's rows")
            return nil
        } catch {
            return "the agent could not set synchronous_commit = on for \(name), and will try again. "
                + "Until then, a failover may lose rows of that subscription. Error: \(error)"
        }
    }
}

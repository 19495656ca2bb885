internal import Platform
internal import Synchronization

/// Repairs two things on the primary that users can break and that can't wait until the agent next configures
/// Postgres:
///
/// - It sets `synchronous_commit = on` for each subscription that would lose rows in a failover.
/// - It creates a spare database for the agent's sessions if the usual database is no longer usable, for
///   example because it was dropped.
///
/// A repair may have to wait for a lock. It therefore runs on a temporary thread, so that it delays neither
/// the status poller nor the moment at which a new primary accepts writes.
final class PrimaryMaintenance: Sendable {
    /// The minimum time between a failed repair and the next attempt.
    private static let retry = Duration.seconds(5)

    private struct State {
        var isRunning = false
        var notBefore = Instant.zero
        var lastFailure: String?
    }

    private let instance: PostgresInstance
    private let tell: @Sendable (String) -> Void
    private let state = Mutex(State())

    /// Creates the object without starting any work.
    ///
    /// - Parameter tell: Called with a message for the operator about a repair or its failure. It is normally
    ///   called on the repair thread.
    init(instance: PostgresInstance, tell: @escaping @Sendable (String) -> Void) {
        self.instance = instance
        self.tell = tell
    }

    /// Starts the repairs on a new thread. Does nothing if they are already running, or if the last attempt
    /// failed less than `retry` ago.
    ///
    /// - Parameter isQuorum: Whether the cluster uses synchronous replication. Subscriptions are changed only
    ///   if it does.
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

    /// Runs both repairs once. Returns a message that describes a failure, or nil if all succeeded.
    private func round(isQuorum: Bool) -> String? {
        do throws(PostgresError) {
            let session = try instance.openSession(until: deadline)
            let weak = isQuorum ? try session.query(Self.weakSubscriptions, until: deadline).cells : []
            let failures = weak.compactMap { makeSynchronous($0[0] ?? "", in: $0[1] ?? "") }
            if session.isInForeignDatabase {
                _ = try AgentDatabase(instance: instance).createSpareDatabase(session)
            }
            return failures.first
        } catch { return "the agent's periodic maintenance of the primary failed: \(error)" }
    }

    private var deadline: Deadline { Deadline.after(.seconds(10)) }

    // MARK: Subscriptions

    /// The query for the subscriptions whose commits do not wait for a standby. It returns each
    /// subscription's quoted name and its database.
    ///
    /// An apply worker confirms a transaction to the publisher as soon as its own commit returns, and by
    /// default that commit does not wait for a standby. A failover could then lose rows that the publisher
    /// will not send again.
    static let weakSubscriptions = """
        select quote_ident(subname), datname from pg_subscription join pg_database d on d.oid = subdbid
        where \(SynchronousSettingQueries.isUnsafe("subsynccommit"))
        """

    /// Sets `synchronous_commit = on` for one subscription. Returns an error message, or nil on success.
    private func makeSynchronous(_ subscription: String, in database: String) -> String? {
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

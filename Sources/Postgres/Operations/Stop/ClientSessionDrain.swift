internal import Platform
internal import Supervision

/// Drains the primary before a planned stop: it terminates each client session at a moment when the session
/// has no open transaction (docs/internals/switchover.md: Stopping).
struct ClientSessionDrain {
    let context: OperationContext
    /// The text of a marker statement. Sessions whose last statement has this text are neither terminated nor
    /// waited for. It is nil if no sessions are exempt.
    var sparing: String?

    /// The SQL condition that selects the client sessions among the rows of `pg_stat_get_activity`. It
    /// excludes the agent's sessions and those of pgBackRest. A backup's session may be waiting for a
    /// checkpoint, and the stop aborts the backup anyway.
    static let isClient = """
        backend_type = 'client backend' and application_name <> '\(PostgresInstance.applicationName)'
            and application_name not like 'pgBackRest [%'
        """

    /// For the first `quickTime`, the drain polls at the very short `quickInterval`. A busy session is
    /// between two transactions only for moments, and new clients must wait until every session has been
    /// caught at such a moment.
    private static let (quickTime, quickInterval) = (Duration.milliseconds(500), Duration.microseconds(200))
    private static let interval = Duration.milliseconds(20)
    /// The number of open transactions at which the drain stops terminating sessions one by one. So many busy
    /// sessions are never all caught between transactions, and the clients that were caught would wait in the
    /// meantime. Instead, all sessions continue until the transactions that were open at that poll have
    /// ended.
    private static let crowd = 100
    /// The SQL condition for a backend that may still commit its transaction, even though it has been
    /// signalled to terminate.
    private static let mayCommit =
        "state = 'active' and backend_xid is not null and wait_event is distinct from 'SyncRep'"
    /// How long each step of `flush` may go without progress.
    private static let flushTimeout = Duration.seconds(2)
    /// How long the next primary may go without progress if the stop depends on its confirmation.
    private static let requiredFlushTimeout = Duration.seconds(10)
    /// The minimum shutdown timeout if the next primary has not confirmed all WAL, so that the shutdown
    /// itself has time to send the last commits.
    private static let sendingTime = Duration.seconds(5)
    private static let isCaught =
        "state = 'idle' and (select count(xact_start) < \(crowd) from client)"

    /// Terminates each session when it is between two transactions, until no session is left or `limit` has
    /// passed.
    ///
    /// If a connection pooler is configured, it has been told to pause, and no session is terminated in the
    /// first fifth of `limit`. The pooler closes its connections by itself in that time, which its clients do
    /// not notice.
    func drain(within limit: Duration) {
        let end = Deadline.after(limit)
        // The transactions that the drain still waits for. This is nil until `crowd` transactions are found
        // open at once.
        var awaited: Set<Substring>?
        let quickEnd = Deadline.after(Self.quickTime + (context.instance.hasPooler ? limit / 5 : .zero))
        let graceEnd = Deadline.after(context.instance.hasPooler ? limit / 5 : .zero)
        // The agent's own session may have been terminated while it was idle. This query reconnects if so.
        _ = context.statusQuery.look()
        do {
            while !end.isPast, !context.cancellation.isCancelled {
                let began = BootClock.now()
                let isCatching = graceEnd.isPast && awaited == nil
                let (count, open) = try clientsLeft(ending: isCatching ? Self.isCaught : "false", until: end)
                awaited = awaited?.intersection(open) ?? (open.count >= Self.crowd ? Set(open) : nil)
                if count == 0 || graceEnd.isPast && awaited?.isEmpty == true { return }
                let least = isCatching && !quickEnd.isPast ? Self.quickInterval : Self.interval
                Deadline.pause(Deadline.growingPollInterval(since: began, within: least...Self.interval))
            }
            context.note(
                "clients were still active when drain_timeout expired: their sessions are terminated")
        } catch {
            // The error is only logged, because the shutdown that follows terminates all sessions anyway.
            Log.warning(
                "the agent could not wait for client transactions to finish; the shutdown will terminate "
                    + "all sessions", [("error", "\(error)")])
        }
    }

    /// Waits up to `limit` for the client logins that are in progress. No statistics view shows such a login,
    /// and a shutdown would abort it without an error message.
    ///
    /// Call this as late as possible before the shutdown, because a proxy may have forwarded a connection
    /// just before it was told to hold new clients.
    func awaitLogins(within limit: Duration) {
        guard let postmaster = Postmaster.find(context.instance) else { return }
        let end = Deadline.after(limit)
        do {
            var awaited = try postmaster.logins()
            while !awaited.isEmpty, !end.isPast, !context.cancellation.isCancelled {
                Deadline.pause(.milliseconds(1))
                awaited = awaited.filter(Postmaster.isLoggingIn)
            }
        } catch {
            Log.warning(
                "the agent could not wait for logins in progress to finish before shutting down Postgres",
                [("error", "\(error)")])
        }
    }

    /// Flushes the WAL, so that commits with `synchronous_commit = off` or `local` survive even if Postgres
    /// is killed before its shutdown is complete.
    ///
    /// - Parameter successor: the standby that will be promoted, or nil. If it is given, all sessions are
    ///   terminated first, and the method waits until that standby has flushed all commits.
    /// - Returns: the minimum timeout that the shutdown must be given.
    /// - Throws: if the successor's confirmation is required and has not come.
    func flush(to successor: FinalFlush?) throws(PermanentFailure) -> Duration {
        var cause = "its WAL position made no progress"
        do {
            if try isFlushed(to: successor) { return .zero }
        } catch {
            Log.warning("the WAL can't be flushed before the shutdown", [("error", "\(error)")])
            cause = "\(error)"
        }
        guard let successor else { return .zero }
        let text = "the standby to be promoted has not confirmed the last commits (\(cause))"
        if successor.isRequired { throw PermanentFailure(text) }
        context.note(text + ", so the shutdown timeout is extended")
        return Self.sendingTime
    }

    private func isFlushed(to successor: FinalFlush?) throws -> Bool {
        if successor != nil { try endCommits() }
        let end = Deadline.after(Self.flushTimeout)
        let session = try context.statusQuery.connected(until: end)
        guard let successor else {
            _ = try session.query(SyncCommitEnforcer.emptyRecord, until: end)
            return true
        }
        let timeout = successor.isRequired ? Self.requiredFlushTimeout : Self.flushTimeout
        return try StandbyFlushWaiter(standby: successor.standby, timeout: timeout).wait(on: session)
    }

    /// Terminates all client sessions, and waits until none of them can still commit, or until `flushTimeout`
    /// passes without progress.
    private func endCommits() throws(PostgresError) {
        func committers() throws(PostgresError) -> [Substring] {
            try clientsLeft(ending: "true", naming: Self.mayCommit, until: .after(Self.flushTimeout)).open
        }
        // The agent's own session may have been terminated while it was idle. This query reconnects if so.
        _ = context.statusQuery.look()
        // The first result is discarded, because it shows the sessions as they were before that same query
        // signalled them.
        _ = try committers()
        var awaited = Set(try committers())
        _ = try ProgressTimeout.run(Self.flushTimeout, every: Self.interval) {
            wait throws(PostgresError) -> Bool? in
            if !awaited.isEmpty { awaited.formIntersection(try committers()) }
            wait.progress(to: awaited.count)
            return awaited.isEmpty ? true : nil
        }
    }

    /// Terminates the client sessions that match the SQL condition `condition`.
    ///
    /// - Returns: the number of client sessions before the termination, and an identifier (PID and start
    ///   time) for each open transaction that matches the SQL condition `naming`.
    private func clientsLeft(ending condition: String, naming: String = "true", until end: Deadline)
        throws(PostgresError) -> (
            count: Int, open: [Substring]
        )
    {
        let question = """
            with client as (
                select pid, state, xact_start, backend_xid, wait_event from pg_stat_get_activity(null)
                where \(Self.isClient) \(sparing.map { "and query <> \($0.asSQLLiteral)" } ?? ""))
            select count(*), string_agg(pid || ' ' || xact_start, ',') filter (where \(naming)),
                count(case when \(condition) then pg_terminate_backend(pid) end)
            from client
            """
        let answer = try context.statusQuery.connected(until: end).query(repeated: question, until: end)
        return (answer.value.flatMap { Int($0) } ?? 0, answer.first?[1]?.split(separator: ",") ?? [])
    }
}

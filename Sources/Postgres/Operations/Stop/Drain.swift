internal import Platform

/// Ends client sessions between transactions before a planned stop (docs/internals/switchover.md: Stopping).
struct Drain {
    let context: OperationContext
    /// The last statement of the sessions that are neither ended nor waited for.
    var sparing: String?

    /// Of `pg_stat_get_activity`. The session of a backup may be in a checkpoint, and the backup is given up.
    static let isClient = """
        backend_type = 'client backend' and application_name <> '\(PostgresInstance.applicationName)'
            and application_name not like 'pgBackRest [%'
        """

    /// A busy client is between two transactions only for moments, and new clients wait until each was caught
    /// at one. So the looks follow each other closely at first.
    private static let (quickTime, quickInterval) = (Duration.milliseconds(500), Duration.microseconds(200))
    private static let interval = Duration.milliseconds(20)
    /// So many busy clients are never all caught, while those that were wait. They all go on until the
    /// transactions that were found open have ended.
    private static let crowd = 100
    /// A backend that was told to end may still reach its commit.
    private static let mayCommit =
        "state = 'active' and backend_xid is not null and wait_event is distinct from 'SyncRep'"
    /// For each step of the flush, without progress.
    private static let flushTimeout = Duration.seconds(2)
    /// For a shutdown that has to send the last commits itself.
    private static let sendingTime = Duration.seconds(5)
    private static let isCaught =
        "state = 'idle' and (select count(xact_start) < \(crowd) from client)"

    /// Ends every session that is between two transactions, until none is left or time is up.
    ///
    /// Where a pooler was told to pause, no session is ended in the first fifth of the time. The pooler
    /// disconnects by itself, and none of its clients notices.
    func drain(within limit: Duration) {
        let end = Deadline.after(limit)
        // Of a crowd: the transactions that are still waited for.
        var awaited: Set<Substring>?
        let quickEnd = Deadline.after(Self.quickTime + (context.instance.hasPooler ? limit / 5 : .zero))
        let graceEnd = Deadline.after(context.instance.hasPooler ? limit / 5 : .zero)
        // A session that was idle for long may have been ended, so this opens another.
        _ = context.statusQuery.look()
        do {
            while !end.isPast, !context.cancellation.isCancelled {
                let began = BootClock.now()
                let isCatching = graceEnd.isPast && awaited == nil
                let (count, open) = try clientsLeft(ending: isCatching ? Self.isCaught : "false", until: end)
                awaited = awaited?.intersection(open) ?? (open.count >= Self.crowd ? Set(open) : nil)
                if count == 0 || graceEnd.isPast && awaited?.isEmpty == true { return }
                let least = isCatching && !quickEnd.isPast ? Self.quickInterval : Self.interval
                Deadline.pause(Deadline.rest(since: began, within: least...Self.interval))
            }
            context.note(
                "clients were still active when drain_timeout expired: their sessions are terminated")
        } catch {
            // The stop that follows ends all sessions.
            Log.warning(
                "the agent could not wait for client transactions to finish; the shutdown will terminate "
                    + "all sessions", [("error", "\(error)")])
        }
    }

    /// No view shows a login, and a shutdown would break it off without an error. A proxy may have passed one
    /// on just before it heard of the hold, so this comes as late as it can.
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

    /// Commits with `synchronous_commit = off` or `local` outlast a shutdown that is cut short.
    ///
    /// - Parameter successor: the standby that must have them all, for which all sessions are ended first.
    /// - Returns: the least time that the shutdown must get.
    func flush(to successor: String?) -> Duration {
        do {
            if successor != nil { try endCommits() }
            let end = Deadline.after(Self.flushTimeout)
            let session = try context.statusQuery.connected(until: end)
            guard let successor else {
                _ = try session.query(SyncCommit.emptyRecord, until: end)
                return .zero
            }
            if try StandbyFlush(standby: successor, timeout: Self.flushTimeout).wait(on: session) {
                return .zero
            }
            context.note(
                "the standby to be promoted has not confirmed the last WAL yet, so the shutdown timeout is "
                    + "extended")
        } catch {
            Log.warning("the WAL can't be flushed before the shutdown", [("error", "\(error)")])
        }
        return successor == nil ? .zero : Self.sendingTime
    }

    private func endCommits() throws(PostgresError) {
        func committers() throws(PostgresError) -> [Substring] {
            try clientsLeft(ending: "true", naming: Self.mayCommit, until: .after(Self.flushTimeout)).open
        }
        // A session that was idle for long may have been ended, so this opens another.
        _ = context.statusQuery.look()
        // The first answer is older than its signals.
        _ = try committers()
        var awaited = Set(try committers())
        _ = try Wait.run(Self.flushTimeout, every: Self.interval) { wait throws(PostgresError) -> Bool? in
            if !awaited.isEmpty { awaited.formIntersection(try committers()) }
            wait.progress(to: awaited.count)
            return awaited.isEmpty ? true : nil
        }
    }

    /// - Returns: how many there are, and a name for each open transaction that meets `naming`.
    private func clientsLeft(ending condition: String, naming: String = "true", until end: Deadline)
        throws(PostgresError) -> (
            count: Int, open: [Substring]
        )
    {
        let mark = sparing?.replacing(scalar: "'", with: "''")
        let question = """
            with client as (
                select pid, state, xact_start, backend_xid, wait_event from pg_stat_get_activity(null)
                where \(Self.isClient) \(mark.map { "and query <> '\($0)'" } ?? ""))
            select count(*), string_agg(pid || ' ' || xact_start, ',') filter (where \(naming)),
                count(case when \(condition) then pg_terminate_backend(pid) end)
            from client
            """
        let answer = try context.statusQuery.connected(until: end).query(repeated: question, until: end)
        return (answer.value.flatMap { Int($0) } ?? 0, answer.first?[1]?.split(separator: ",") ?? [])
    }
}

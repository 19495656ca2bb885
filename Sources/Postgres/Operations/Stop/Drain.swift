internal import Platform

/// Ends client sessions between transactions before a planned stop (docs/internals/switchover.md: Stopping).
struct Drain {
    let context: OperationContext

    /// A busy client is between two transactions only for moments, and new clients wait until each was caught
    /// at one. So the looks follow each other closely at first.
    private static let (quickTime, quickInterval) = (Duration.milliseconds(500), Duration.microseconds(200))
    private static let interval = Duration.milliseconds(20)
    /// So many busy clients are never all caught, while those that were wait. They all go on until the
    /// transactions that were found open have ended.
    private static let crowd = 100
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
        defer { flush(endingAll: awaited != nil) }
        // The sessions that no proxy keeps get the last of the time, whatever the others do.
        context.sessionMover?.hold(until: .after(limit - min(limit / 5, Self.quickTime)))
        defer { context.sessionMover?.seal() }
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
            Log.warning("clients can't be drained", [("error", "\(error)")])
        }
    }

    /// Commits with `synchronous_commit = off` reach the standbys even if the shutdown is cut short.
    private func flush(endingAll: Bool) {
        let end = Deadline.after(.seconds(1))
        do {
            if endingAll { _ = try clientsLeft(ending: "true", until: end) }
            _ = try context.statusQuery.connected(until: end).query(SyncCommit.emptyRecord, until: end)
        } catch {
            Log.warning("the WAL can't be flushed before the shutdown", [("error", "\(error)")])
        }
    }

    /// The session of a backup is not waited for: it may be in a checkpoint, and the backup is given up.
    ///
    /// - Returns: how many there are, and a name for each open transaction.
    private func clientsLeft(ending condition: String, until end: Deadline) throws(PostgresError) -> (
        count: Int, open: [Substring]
    ) {
        let mark = context.sessionMover?.listenerMark.replacing(scalar: "'", with: "''")
        let question = """
            with client as (
                select pid, state, xact_start from pg_stat_get_activity(null)
                where backend_type = 'client backend'
                    and application_name <> '\(PostgresInstance.applicationName)'
                    and application_name not like 'pgBackRest [%'
                    \(mark.map { "and query <> '\($0)'" } ?? ""))
            select count(*), string_agg(pid || ' ' || xact_start, ','),
                count(case when \(condition) then pg_terminate_backend(pid) end)
            from client
            """
        let answer = try context.statusQuery.connected(until: end).query(repeated: question, until: end)
        return (answer.value.flatMap { Int($0) } ?? 0, answer.first?[1]?.split(separator: ",") ?? [])
    }
}

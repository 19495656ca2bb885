internal import Platform

/// Ends client sessions between transactions before a planned stop (docs/internals/switchover.md: Stopping).
struct Drain {
    let context: OperationContext

    /// A busy client is between two transactions only for moments, and new clients wait until each was caught
    /// at one. So the looks follow each other closely at first.
    private static let (quickTime, quickInterval) = (Duration.milliseconds(500), Duration.microseconds(200))
    private static let interval = Duration.milliseconds(20)

    /// Ends every session that is between two transactions, until none is left or time is up.
    ///
    /// Where a pooler was told to pause, no session is ended in the first fifth of the time. The pooler
    /// disconnects by itself, and none of its clients notices.
    func drain(within limit: Duration) {
        let end = Deadline.after(limit)
        // The sessions that no proxy keeps get the last of the time, whatever the others do.
        context.sessionMover?.hold(until: .after(limit - min(limit / 5, Self.quickTime)))
        defer { context.sessionMover?.seal() }
        let quickEnd = Deadline.after(Self.quickTime + (context.instance.hasPooler ? limit / 5 : .zero))
        let graceEnd = Deadline.after(context.instance.hasPooler ? limit / 5 : .zero)
        // A session that was idle for long may have been ended, so this opens another.
        _ = context.statusQuery.look()
        do {
            while !end.isPast, !context.cancellation.isCancelled {
                guard try clientsLeft(sendingAway: graceEnd.isPast, until: end) > 0 else { return }
                let isQuick = graceEnd.isPast && !quickEnd.isPast
                Deadline.pause(isQuick ? Self.quickInterval : Self.interval)
            }
            context.note(
                "clients were still active when drain_timeout expired: their sessions are terminated")
        } catch {
            // The stop that follows ends all sessions.
            Log.warning("clients can't be drained", [("error", "\(error)")])
        }
    }

    /// The session of a backup is not waited for: it may be in a checkpoint, and the backup is given up.
    private func clientsLeft(sendingAway: Bool, until end: Deadline) throws(PostgresError) -> Int {
        let mark = context.sessionMover?.listenerMark.replacing(scalar: "'", with: "''")
        let question = """
            select count(*),
                count(case when \(sendingAway) and state = 'idle' then pg_terminate_backend(pid) end)
            from pg_stat_get_activity(null) where backend_type = 'client backend'
                and application_name <> '\(PostgresInstance.applicationName)'
                and application_name not like 'pgBackRest [%'
                \(mark.map { "and query <> '\($0)'" } ?? "")
            """
        let answer = try context.statusQuery.connected(until: end).query(repeated: question, until: end)
        return answer.value.flatMap { Int($0) } ?? 0
    }
}

internal import Platform

/// Ends idle sessions before new clients are held. Each process takes milliseconds of the processor to exit,
/// and a shutdown waits for all.
enum IdleSessions {
    /// So many exit at a time, so that the busy sessions keep their share of the processor.
    private static let batch = 20
    /// For a batch, without progress.
    private static let timeout = Duration.seconds(5)
    /// A session that is used within this time stays.
    private static let idleness = Duration.seconds(1)
    /// A session has the same name for as long as it stays idle.
    private static let idle = """
        select pid, pid || ' ' || state_change as name from pg_stat_get_activity(null)
        where \(Drain.isClient) and state = 'idle'
        """

    static func names(on session: Connection, until end: Deadline) throws(PostgresError) -> Set<String> {
        Set(try session.query(idle, until: end).cells.compactMap { $0[1] })
    }

    /// It passes once, since a pool may open a session for each that ends. A paused pooler closes its own,
    /// unnoticed by its clients.
    static func end(in context: OperationContext) throws {
        if context.instance.hasPooler { return }
        let session = try context.openSession()
        var names = try names(on: session, until: context.deadline).sorted()[...]
        Deadline.pause(idleness)
        let question = """
            with chosen as materialized (select pid from (\(idle)) idle where name = any ($1::text[]))
            select pid from chosen where pg_terminate_backend(pid)
            """
        while !names.isEmpty, !context.cancellation.isCancelled {
            let list = "{" + names.prefix(batch).map { "\"\($0)\"" }.joined(separator: ",") + "}"
            names = names.dropFirst(batch)
            let ended = try session.query(question, [list], until: context.deadline).cells
            var left = ended.compactMap { $0[0].flatMap { Int32($0) } }
            let isGone = Wait.run(timeout, every: .milliseconds(2)) { wait -> Bool? in
                left.removeAll { ProcessTable.entry($0) == nil }
                wait.progress(to: left.count)
                return left.isEmpty ? true : nil
            }
            guard isGone == true else { throw PostgresError(.timedOut, "ending idle sessions") }
        }
    }
}

internal import Platform

/// Terminates idle sessions ahead of a planned stop, before the proxies begin to hold new clients. Each
/// backend needs a few milliseconds of CPU time to exit, and a shutdown waits for all backends, so this
/// shortens the downtime.
enum IdleSessions {
    /// The number of sessions that are terminated at a time. It is small, so that the busy sessions keep
    /// their share of the CPU.
    private static let batch = 20
    /// How long to wait for a batch of backends while none of them exits.
    private static let timeout = Duration.seconds(5)
    /// How long a session must stay idle to be terminated.
    private static let idleness = Duration.seconds(1)
    /// The query for the idle client sessions. The column `name` combines the PID with the time of the last
    /// state change, so the name changes as soon as the session is used.
    private static let idle = """
        select pid, pid || ' ' || state_change as name from pg_stat_get_activity(null)
        where \(ClientSessionDrain.isClient) and state = 'idle'
        """

    static func names(on session: Connection, until end: Deadline) throws(PostgresError) -> Set<String> {
        Set(try session.query(idle, until: end).cells.compactMap { $0[1] })
    }

    /// Terminates the sessions that stay idle for `idleness`. The method makes only one pass, because a
    /// connection pool may open a new session for each terminated one.
    ///
    /// Nothing is terminated if a pooler (PgBouncer) is configured. The pooler closes its own connections
    /// when it is paused, which its clients do not notice.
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
            let isGone = ProgressTimeout.run(timeout, every: .milliseconds(2)) { wait -> Bool? in
                left.removeAll { ProcessTable.entry($0) == nil }
                wait.progress(to: left.count)
                return left.isEmpty ? true : nil
            }
            guard isGone == true else { throw PostgresError(.timedOut, "ending idle sessions") }
        }
    }
}

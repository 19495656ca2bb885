internal import Platform
internal import Postgres

/// The sessions that Patroni, repmgr and standbys have on a Postgres server that is about to be adopted. They
/// show whether another HA manager is still active.
struct HAManagerSessions {
    /// Each HA manager that is connected, with its client address. On a primary this includes the repmgrd of
    /// every standby, because each of them connects to the primary.
    let managers: [(manager: HAManagerKind, client: String)]
    /// Maps the name of each replication slot that is in use to the `application_name` of the client that
    /// streams from it.
    let readers: [String: String]
    let hasStandbys: Bool

    /// Queries the server's sessions.
    ///
    /// - Parameter session: A connection as a superuser.
    init(_ session: Connection) throws {
        let deadline = Deadline.after(.seconds(30))
        let clients = """
            select distinct application_name = 'Patroni', coalesce(host(client_addr), 'this machine')
            from pg_stat_activity
            where backend_type = 'client backend' and application_name in ('Patroni', 'repmgr', 'repmgrd')
            order by 1, 2
            """
        managers = try session.query(clients, until: deadline).cells.map {
            ($0[0] == "t" ? .patroni : .repmgr, $0[1] ?? "")
        }
        let streams = try session.query(
            """
            select slot_name, application_name
            from pg_stat_replication left join pg_replication_slots on pid = active_pid
            """, until: deadline
        ).cells
        readers = Dictionary(streams.compactMap { row in row[0].map { ($0, row[1] ?? "") } }) { $1 }
        hasStandbys = !streams.isEmpty
    }
}

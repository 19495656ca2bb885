internal import Platform
internal import Postgres

/// What the sessions of a Postgres that is not adopted yet tell of its manager.
struct ManagerSessions {
    /// Each manager that is connected, and from where. The repmgrd of every standby is connected to the
    /// primary.
    let managers: [(manager: Manager, client: String)]
    /// The application name of the reader of each slot that is in use.
    let readers: [String: String]
    let hasStandbys: Bool

    /// - Parameter session: a superuser's.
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

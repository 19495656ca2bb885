internal import Platform

/// What the sessions of a Postgres that is not adopted yet tell of its manager.
struct ManagerSessions {
    /// Each manager that is connected, and from where. The repmgrd of every standby is connected to the primary.
    let managers: [(manager: Manager, client: String)]
    /// The application name of the reader of each slot that is in use.
    let readers: [String: String]
    let hasStandbys: Bool
    let loadsRepmgr: Bool

    /// - Returns: nil when Postgres is stopped, or does not answer this user.
    init?(_ old: PostgresInstance) {
        let deadline = Deadline.after(.seconds(10))
        guard let session = Self.open(old, until: deadline),
            let clients = try? session.query(
                """
                select distinct application_name = 'Patroni', coalesce(host(client_addr), 'this machine')
                from pg_stat_activity
                where backend_type = 'client backend' and application_name in ('Patroni', 'repmgr', 'repmgrd')
                order by 1, 2
                """, until: deadline),
            let streams = try? session.query(
                """
                select slot_name, application_name
                from pg_stat_replication left join pg_replication_slots on pid = active_pid
                """, until: deadline),
            // Only a role that sees all sessions may read this.
            let libraries = try? session.query("show shared_preload_libraries", until: deadline).value
        else { return nil }
        managers = clients.cells.map { ($0[0] == "t" ? .patroni : .repmgr, $0[1] ?? "") }
        readers = Dictionary(streams.cells.compactMap { row in row[0].map { ($0, row[1] ?? "") } }) { $1 }
        hasStandbys = !streams.cells.isEmpty
        loadsRepmgr = libraries.split(separator: ",").contains(where: ManagerSettings.isRepmgr)
    }

    private static func open(_ old: PostgresInstance, until deadline: Int64) -> Session? {
        guard Postmaster.find(old) != nil, let text = try? Files.readText(old.data("postmaster.pid")) else {
            return nil
        }
        let lines = text.split(separator: "\n", omittingEmptySubsequences: false).map(String.init)
        guard lines.count > 4 else { return nil }
        let parameters = ["host": lines[4], "port": lines[3], "user": old.operatorRole ?? OwnUser.name]
        return try? Session.open(parameters, inOneOf: AgentDatabase.wellKnown, until: deadline)
    }
}

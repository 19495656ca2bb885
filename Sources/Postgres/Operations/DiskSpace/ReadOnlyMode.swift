internal import Platform
internal import Supervision

/// What `default_transaction_read_only` alone does not do when a disk is full: it would bar the operator too,
/// and no transaction that has begun.
package struct ReadOnlyMode {
    private static let setting = "default_transaction_read_only"

    /// The settings of every member while writes are refused. Reads write page images to the WAL when they
    /// set hint bits, so those are compressed.
    package static let settings: [(key: String, value: String)] = [
        (setting, "on"), ("wal_compression", "on"),
        ("matriarch.read_only_reason", "a disk is nearly full (disk_read_only_at): see matriarch status"),
    ]

    let context: OperationContext
    /// A session on the primary.
    let session: Connection

    /// Stands beside the operator role's own value of the setting, where that is the agent's doing.
    private static let mark = "matriarch.writes_on_full_disk"
    /// The time that transactions have to finish by themselves.
    private static let grace = Duration.seconds(1)

    func reconcile(_ configuration: ManagedConfiguration) throws {
        let role = configuration.credentials.operatorRole
        let found = try session.query(
            """
            select quote_ident(rolname), $2 || '=on' = any(rolconfig),
                   exists (select from unnest(rolconfig) entry where starts_with(entry, $3 || '='))
            from pg_roles where rolname = $1
            """, [role, Self.mark, Self.setting], until: context.deadline
        ).first
        if let found, let name = found[0] {
            var changes: [String] = []
            if configuration.isReadOnly, found[2] != "t" {
                changes = ["set \(Self.setting) = off", "set \(Self.mark) = on"]
            } else if !configuration.isReadOnly, found[1] == "t" {
                changes = ["reset \(Self.setting)", "reset \(Self.mark)"]
            }
            if !changes.isEmpty {
                // Postgres takes a name with a dot only if the session knows it. One text is one transaction.
                let statements = ["set local \(Self.mark) = on"] + changes.map { "alter role \(name) \($0)" }
                _ = try session.command(statements.joined(separator: "; "), until: context.deadline)
            }
        }
        if configuration.isReadOnly { try endWriters(except: role) }
    }

    /// Ends the sessions whose transaction began before the last reload, and has written.
    func endWriters(except role: String) throws {
        let writers = """
            from pg_stat_activity where backend_type = 'client backend' and backend_xid is not null
                and xact_start < pg_conf_load_time() and usename not in ($1, current_user)
                and wait_event is distinct from 'SyncRep'
            """
        func count(_ what: String) throws -> String {
            try session.query("select count(\(what)) \(writers)", [role], until: context.deadline).value
                ?? "0"
        }
        let haveFinished = try Deadline.poll(for: Self.grace, every: .milliseconds(20)) {
            try count("*") == "0"
        }
        if haveFinished { return }
        let ended = try count("pg_terminate_backend(pid)")
        context.note("terminated \(ended) sessions that kept writing to a disk that is nearly full")
    }
}

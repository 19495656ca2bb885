internal import Platform
internal import Supervision

/// Enforces the read-only mode that the cluster enters when a disk is nearly full.
///
/// Setting `default_transaction_read_only` is not enough. That setting would also block the operator, who
/// must be able to free space, and it does not affect transactions that are already running. So this type
/// exempts the operator's role, and terminates sessions that keep writing.
package struct ReadOnlyMode {
    private static let setting = "default_transaction_read_only"

    /// The Postgres settings that every member uses while the cluster is read-only. They turn
    /// `wal_compression` on, because even reads write full-page images to the WAL when they set hint bits.
    package static let settings: [(key: String, value: String)] = [
        (setting, "on"), ("wal_compression", "on"),
        ("matriarch.read_only_reason", "a disk is nearly full (disk_read_only_at): see matriarch status"),
    ]

    let context: OperationContext
    /// A superuser session on the primary.
    let session: Connection

    /// The name of a custom setting that the agent stores on the operator's role when it turns
    /// `default_transaction_read_only` off for that role. It shows that the agent set the value and must
    /// reset it later, whereas a value that the operator set is left alone.
    private static let mark = "matriarch.writes_on_full_disk"
    /// The grace period in which writing transactions may finish before their sessions are terminated.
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
                // `ALTER ROLE … SET` accepts a custom setting only if the session already knows its name,
                // hence the `set local`. The statements are sent in one query, and so run in one transaction.
                let statements = ["set local \(Self.mark) = on"] + changes.map { "alter role \(name) \($0)" }
                _ = try session.command(statements.joined(separator: "; "), until: context.deadline)
            }
        }
        if configuration.isReadOnly { try terminateWriters(except: role) }
    }

    /// Terminates the sessions whose transaction has written data and began before the last configuration
    /// reload, so that the read-only setting does not apply to it. The sessions of `role` and of the agent
    /// are spared, and so are commits that are waiting for a standby.
    func terminateWriters(except role: String) throws {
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

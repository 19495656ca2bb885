internal import Config
internal import Platform
internal import Supervision

/// Replaces the Postgres configuration in a base backup that was taken from a standby cluster's *source*, the
/// external server from which the cluster replicates. The source's own configuration can't be used. It may be
/// in /etc and so be missing from the backup, and it refers to files on the source's machine and to commands
/// of the source's HA manager.
struct SourceSettings {
    let source: Upstream
    let context: OperationContext

    /// The name of an empty file that marks a data directory as cloned from a source. Such data may lack the
    /// agent's role, so the agent may have to log in as another superuser.
    static let marker = "matriarch.source"
    private static let asideSuffix = ".source"

    /// The settings whose values are copied from the source. They affect how SQL statements behave, or a
    /// standby needs them in order to replay the source's WAL.
    private static let taken = [
        "timezone", "datestyle", "intervalstyle", "lc_monetary", "lc_numeric", "lc_time", "search_path",
        "default_text_search_config", "default_transaction_isolation", "standard_conforming_strings",
        "bytea_output", "wal_level", "track_commit_timestamp", "max_connections", "max_prepared_transactions",
        "max_locks_per_transaction", "max_worker_processes",
    ]

    func write(into backup: String) throws {
        let session = try source.replicationSession(from: context.instance, until: context.deadline)
        let lines = try Self.taken.map { name in
            let value = try session.command("SHOW \(name)", until: context.deadline).value ?? ""
            return "\(name) = \(value.asSettingValue)\n"
        }
        for name in try Files.list(backup) where name.hasPrefix("matriarch") {
            try Files.removeTree("\(backup)/\(name)")
        }
        for path in ["postgresql.conf", "postgresql.auto.conf"].map({ "\(backup)/\($0)" })
        where Files.exists(path) {
            try Files.move(path, to: path + Self.asideSuffix)
        }
        let heading = "# These settings were copied from the source cluster.\n"
        let text = heading + lines.joined() + InitializeDataDirectory.settings
        try Files.replaceDurably(backup + "/postgresql.conf", Array(text.utf8))
        for name in ["postgresql.auto.conf", Self.marker] {
            try Files.replaceDurably("\(backup)/\(name)", [])
        }
    }
}

internal import Config

/// Converts a repmgr.conf into Matriarch settings. Each key is removed from `rest` when it is processed, and
/// the keys that remain at the end are reported as unknown.
struct RepmgrImport {
    private var result = ConfigurationImportResult()
    private var rest: [String: String]
    private let facts: ExistingPostgresSettings

    init(_ path: String, _ files: ConfigurationFileAccess) throws(ImportError) {
        let file = try ConfFile(path, files)
        guard ["node_id", "node_name", "conninfo"].contains(where: { file.values[$0] != nil }) else {
            throw ImportError(
                path, "this is not a repmgr.conf: it sets none of node_id, node_name and conninfo")
        }
        rest = file.values
        result.sources = file.paths
        let configuration = rest["config_directory"].flatMap { $0.isEmpty ? nil : $0 }
        facts = ExistingPostgresSettings(data: rest["data_directory"], configuration: configuration, files)
    }

    mutating func run(secretFile: String?) -> ConfigurationImportResult {
        result.suggest(
            "cluster_name", "main",
            "repmgr has no cluster name, so choose one. Use the same name on all members")
        for key in ["node_name", "data_directory"] {
            if let value = take(key) {
                result.set(key, value, from: key)
            } else {
                result.remark(.attention, key, "Not set in repmgr.conf, so Matriarch's default is used.")
            }
        }
        if let path = take("pg_bindir") { result.set("postgres_bin_directory", path, from: "pg_bindir") }
        connection()
        failover()
        durability()
        result.setPeers(facts.upstream.map { [$0] } ?? [], from: "primary_conninfo", secretFile: secretFile)
        result.suggestPasswordFile(for: "The role postgres")
        result.suggest(
            "node_kind", "witness",
            "Set this ONLY on a witness. A witness runs no Postgres, so do not run matriarch adopt on it")
        for fate in UnconvertedRepmgrKeys.all {
            for key in fate.keys {
                guard let value = rest.removeValue(forKey: key) else { continue }
                let number = fate.kind == .timer ? Int(value).map { " = \($0)" } : nil
                result.remark(fate.kind, key + (number ?? ""), fate.text)
            }
        }
        for key in rest.keys.sorted() {
            result.remark(
                .unknown, UnconvertedKeyGroup.shown(key),
                "These settings were not recognized, and were not imported. Check whether you still "
                    + "need them.")
        }
        return result
    }

    /// Removes `key` from the unprocessed keys and returns its value. Returns nil if the value is missing or
    /// empty, because repmgr treats an empty value as unset.
    private mutating func take(_ key: String) -> String? {
        rest.removeValue(forKey: key).flatMap { $0.isEmpty ? nil : $0 }
    }

    private mutating func connection() {
        let conninfo = take("conninfo").flatMap { Conninfo($0) }
        if let host = conninfo?.host {
            result.setAddress(host, from: "the host in repmgr's conninfo")
        } else {
            let text =
                "This node's address was not imported, because no single host could be read from "
                + "conninfo. Set node_address yourself, and check proxy_port."
            result.remark(.attention, "conninfo", text)
        }
        let port =
            conninfo?.port.map { ($0, "the port in repmgr's conninfo") }
            ?? facts.port.map { ($0, "Postgres' port") }
        result.setPorts(clients: port ?? ("5432", "Postgres' default port"), checks: nil)
        result.remark(.attention, nil, "Matriarch listens on all addresses, unless you set listen_address.")
        if let name = take("replication_user") {
            result.keepReplicationRole(name, of: "replication_user")
        } else if let conninfo {
            result.keepReplicationRole(conninfo.user, of: "user= in repmgr's conninfo")
        }
    }

    private mutating func failover() {
        // A member without a `priority` gets repmgr's default of 100 explicitly, so that it keeps its rank
        // relative to the members that set a priority.
        let given = take("priority")
        if let priority = Int(given ?? "100") {
            var tags: [String] = []
            result.setPriority(priority, of: "priority", in: &tags)
            let origin = given == nil ? "repmgr's default priority" : "priority"
            result.set("tags", priority > 0 ? tags[0] : "nofailover", from: origin)
        } else {
            result.remark(.attention, "priority", "NOT imported: the value is not a whole number.")
        }
        if let location = take("location") {
            result.set("region", location, from: "location")
            result.remark(
                .attention, "location",
                "Each repmgr location becomes a Matriarch region. Only members in the primary's "
                    + "region vote and can be promoted. To allow a failover between two locations, set the "
                    + "same region in both (operate/regions.md).")
        }
        let mode = take("failover")
        if mode?.lowercased() == "automatic" {
            result.remark(
                .needless, "failover",
                "Failover is automatic if the cluster has at least three voting members.")
        } else {
            result.remark(
                .attention, mode == nil ? "failover (not set, so manual in repmgr)" : "failover",
                "Matriarch fails over AUTOMATICALLY. The tag nofailover keeps a member from ever becoming "
                    + "primary, and matriarch pause suspends failovers.")
        }
    }

    /// Derives `synchronous_mode` from Postgres' `synchronous_standby_names`. repmgr.conf has nothing to
    /// import for this, because repmgr leaves synchronous replication to postgresql.conf, and promotes a
    /// standby regardless of its lag.
    private mutating func durability() {
        switch facts.namesSynchronousStandbys {
        case true?: result.setStrictMode(from: "synchronous_standby_names")
        case false?:
            result.remark(
                .attention, nil,
                "This Postgres has no synchronous_standby_names. By default, Matriarch turns on "
                    + "synchronous replication once a standby could be promoted. To keep "
                    + "replication asynchronous, set synchronous_mode = 'off'.")
        case nil:
            result.remark(
                .attention, nil,
                "Postgres' own settings were NOT read. Check synchronous_standby_names on the "
                    + "primary. If it is empty, set synchronous_mode = 'off' to stay asynchronous. If it "
                    + "is not empty, set synchronous_mode = 'quorum_strict', or your protection against "
                    + "data loss will be WEAKER than it is today.")
        }
    }
}

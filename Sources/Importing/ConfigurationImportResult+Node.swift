internal import Config

/// The conversion steps that the Patroni import and the repmgr import have in common.
extension ConfigurationImportResult {
    /// Sets the node's ports. The port that clients have used for Postgres becomes `proxy_port`, and the port
    /// of the health checks, if any, becomes `http_port`. If a default port of Matriarch conflicts with one
    /// of these, it is changed to the next free port number.
    mutating func setPorts(clients: (port: String, key: String), checks: (port: String, key: String)?) {
        func number(_ given: (port: String, key: String), for ours: String) -> Int? {
            if let port = UInt16(given.port), port > 0 { return Int(port) }
            remark(
                .attention, given.key,
                "NOT imported: set \(ours) yourself. A port must be a number from 1 to 65535.")
            return nil
        }
        let standard = Configuration.standard
        let imported = number(clients, for: "proxy_port")
        let proxy = imported ?? standard.proxyPort
        let kept = "Clients keep using this port, which the proxy takes over from Postgres"
        let origin =
            imported == nil
            ? "Matriarch's default, because \(clients.key) could not be imported"
            : "Taken from \(clients.key). \(kept)"
        var lines = [ImportedSetting(key: "proxy_port", value: "\(proxy)", comment: origin)]
        var taken = [proxy]
        var others = [
            ("postgres_port", standard.postgresPort), ("proxy_readonly_port", standard.proxyReadonlyPort),
            ("peer_port", standard.peerPort), ("http_port", standard.httpPort),
        ]
        if let checks, let port = number(checks, for: "http_port"), port != proxy {
            lines.append(
                ImportedSetting(
                    key: "http_port", value: "\(port)",
                    comment: "Taken from \(checks.key), so that health checks can keep using this port"))
            taken.append(port)
            others.removeLast()
        }
        let moving = others.filter { taken.contains($0.1) }
        taken += others.map(\.1)
        for (key, usual) in moving {
            var port = usual
            while taken.contains(port) { port += 1 }
            taken.append(port)
            lines.append(
                ImportedSetting(
                    key: key, value: "\(port)",
                    comment: "the default port, \(usual), is used by another setting"))
        }
        set(lines)
        remark(
            .attention, nil,
            "Port \(proxy) of EVERY member routes to the primary. Send a load balancer's connections, "
                + "and reads that are meant for a standby, directly to Postgres on port "
                + "\(value(of: "postgres_port") ?? "\(standard.postgresPort)").")
    }

    mutating func setAddress(_ host: String, from key: String) {
        set("node_address", host, from: key)
        guard host == "localhost" || host == "::1" || host.hasPrefix("127.") else { return }
        remark(
            .attention, key,
            "This is a loopback address, which other machines cannot reach. If the members run on "
                + "separate machines, set node_address to an address that they can reach. If they share "
                + "one machine, give each its own ports, state_directory and runtime_directory.")
    }

    /// Adds the settings `peers` and `cluster_secret_file`. While this machine has no secret file
    /// (`secretFile` is nil), both are only suggested in comments, because matriarchd refuses to start with
    /// `peers` but no cluster secret.
    mutating func setPeers(_ hosts: [String], from origin: String, secretFile: String?) {
        var seen: Set<String?> = [value(of: "node_address")]
        let others = hosts.filter { seen.insert($0).inserted }.joined(separator: ", ")
        let secret = ImportedSetting(
            key: "cluster_secret_file", value: secretFile ?? "/etc/matriarch/cluster.secret",
            comment: "Create this file with matriarch secret create, and copy it to every member")
        let peers = ImportedSetting(key: "peers", value: others, comment: origin)
        let isKnown = !others.isEmpty && refusal(to: [secret, peers]) == nil
        if secretFile != nil { set([secret]) } else { suggest(secret.key, secret.value, secret.comment) }
        if isKnown, secretFile != nil {
            set([peers])
        } else {
            suggest(
                "peers", isKnown ? others : "",
                "REQUIRED on a standby, together with cluster_secret_file. List the other members' "
                    + "addresses"
                    + (isKnown ? ". Check the value below, which is a guess based on \(origin)" : ""))
        }
        suggest(
            "bootstrap_expect", "1",
            "Set this ONLY on the primary, and only until the primary has been adopted")
    }

    /// Sets `synchronous_mode` to `quorum_strict` for a cluster that uses `synchronous_standby_names`. The
    /// strict mode matches plain Postgres, where a commit waits for the synchronous standbys no matter how
    /// long they are down.
    mutating func setStrictMode(from origin: String) {
        set("synchronous_mode", "quorum_strict", from: origin)
        remark(
            .attention, origin,
            "Protection against data loss may become WEAKER. Matriarch chooses the synchronous "
                + "standbys itself, and a commit waits for half of the standbys in the primary's region, "
                + "rounded up. That is weaker if your existing setting requires more standbys, or specific "
                + "ones.")
        noteFirstStandby()
    }

    mutating func noteFirstStandby() {
        remark(
            .attention, nil,
            "During the migration, replication is asynchronous until the first standby has joined "
                + "the Matriarch cluster.")
    }

    mutating func suggestPasswordFile(for origin: String) {
        suggest(
            "operator_password_file", "/etc/matriarch/operator.password",
            "\(origin): the role keeps its password. Put the password into this file (mode 0600), so "
                + "that matriarch connect can use it")
    }

    /// Makes sure that Matriarch does not take over the existing replication role `name`, by choosing a
    /// different `replication_role` if the names collide. The agent sets the password of its own replication
    /// role, and allows that role to connect only from members. Doing so to the existing role would
    /// disconnect the standbys that have not been migrated yet.
    mutating func keepReplicationRole(_ name: String?, of key: String) {
        remark(
            .needless, key,
            "Matriarch replicates with its own role (the setting replication_role). It does not drop "
                + "your existing replication role; you can drop that role after the migration.")
        guard name == Configuration.standard.replicationRole else { return }
        set(
            "replication_role", "matriarch_replication",
            from: "Changed from the default, because \(key) already uses the default role name")
    }

    mutating func setPriority(_ priority: Int, of key: String, in tags: inout [String]) {
        tags.append("priority=\(min(max(priority, 0), 1000))")
        if priority > 1000 {
            remark(
                .attention, key,
                "The priority was lowered to 1000, which is Matriarch's maximum. Choose priorities "
                    + "up to 1000 that keep your members in the same order.")
        }
    }
}

/// The settings that the import reads from postgresql.conf and postgresql.auto.conf. All properties are nil
/// if the current user cannot read those files.
struct ExistingPostgresSettings {
    /// Whether `synchronous_standby_names` is set to a non-empty value. It is nil if Postgres' configuration
    /// files cannot be read.
    private(set) var namesSynchronousStandbys: Bool?
    private(set) var upstream: String?
    private(set) var port: String?

    init(data: String?, configuration: String?, _ files: ConfigurationFileAccess) {
        guard let data, data.hasPrefix("/"),
            let main = try? ConfFile((configuration ?? data) + "/postgresql.conf", files),
            let altered = try? ConfFile(data + "/postgresql.auto.conf", files)
        else { return }
        func value(_ key: String) -> String? {
            [altered, main].compactMap { $0.values.first { $0.key.lowercased() == key }?.value }.first
        }
        namesSynchronousStandbys = !(value("synchronous_standby_names") ?? "").trimmed.isEmpty
        upstream = value("primary_conninfo").flatMap { Conninfo($0)?.host }
        port = value("port")
    }
}

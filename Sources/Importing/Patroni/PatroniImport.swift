internal import Config

/// Converts Patroni's configuration into Matriarch settings. Each key is removed from `local` or `dynamic`
/// when it is processed, and the keys that remain at the end are reported as unknown.
struct PatroniImport {
    private var result = ConfigurationImportResult()
    private var local: UnprocessedPatroniKeys
    private var dynamic: UnprocessedPatroniKeys
    private let source: PatroniFiles
    private let facts: ExistingPostgresSettings

    private var prefix: String { source.dynamicPrefix }

    init(_ source: PatroniFiles, _ files: ConfigurationFileAccess) {
        self.source = source
        (local, dynamic) = (
            UnprocessedPatroniKeys(rest: source.local), UnprocessedPatroniKeys(rest: source.dynamic)
        )
        let own = source.local["postgresql"]?.entries
        facts = ExistingPostgresSettings(
            data: own?["data_dir"]?.text, configuration: own?["config_dir"]?.text, files)
    }

    mutating func run(secretFile: String?) -> ConfigurationImportResult {
        result.sources = source.sources
        for warning in source.warnings { result.remark(.attention, nil, warning) }
        if !source.local.isEmpty {
            identity()
            addresses()
            roles()
            tags()
            peers(secretFile: secretFile)
        }
        durability()
        parameters()
        methods()
        Self.apply(
            UnconvertedPatroniKeys.local + UnconvertedPatroniKeys.common, to: &local, prefix: "", &result)
        Self.apply(
            UnconvertedPatroniKeys.dynamic + UnconvertedPatroniKeys.common, to: &dynamic, prefix: prefix,
            &result)
        for path in local.paths() + dynamic.paths(below: prefix) {
            result.remark(
                .unknown, path,
                "These settings were not recognized, and were not imported. Check whether you still "
                    + "need them.")
        }
        return result
    }

    private static func apply(
        _ fates: [UnconvertedKeyGroup], to keys: inout UnprocessedPatroniKeys, prefix: String,
        _ result: inout ConfigurationImportResult
    ) {
        for fate in fates {
            for key in fate.keys {
                guard let value = keys.take(key) else { continue }
                let number = fate.kind == .timer ? value.integer.map { " = \($0)" } : nil
                result.remark(fate.kind, prefix + key + (number ?? ""), fate.text)
            }
        }
    }

    /// Removes `key` from Patroni's local configuration and returns its text, or nil if the value is missing
    /// or empty. If the value is a list or a mapping, the function adds a remark and returns nil.
    private mutating func text(_ key: String) -> String? {
        guard let value = local.take(key) else { return nil }
        if value.text == nil {
            result.remark(
                .attention, key, "NOT imported: the value must be a single value, not a list or mapping.")
        }
        return value.text.flatMap { $0.isEmpty ? nil : $0 }
    }

    private mutating func identity() {
        let pairs = [
            ("scope", "cluster_name"), ("name", "node_name"), ("postgresql.data_dir", "data_directory"),
        ]
        for (theirs, ours) in pairs {
            guard let value = text(theirs) ?? (theirs.contains(".") ? nil : text("postgresql." + theirs))
            else {
                let text =
                    "No value was found in Patroni's file, so \(ours) keeps Matriarch's default. "
                    + "If the value comes from a PATRONI_ environment variable, set \(ours) yourself: "
                    + "the import does not read those variables."
                result.remark(.attention, theirs, text)
                continue
            }
            result.set(ours, value, from: theirs)
        }
        let key = "postgresql.bin_dir"
        let shared = dynamic.take(key)?.text.flatMap { $0.isEmpty ? nil : $0 }
        if let path = text(key) ?? shared { result.set("postgres_bin_directory", path, from: key) }
        if local.take("postgresql.config_dir") != nil {
            result.remark(
                .adopted, "postgresql.config_dir",
                "matriarch adopt moves the Postgres configuration into the data directory.")
        }
    }

    private mutating func addresses() {
        let (connectKey, listenKey) = ("postgresql.connect_address", "postgresql.listen")
        let (connect, listen) = (
            text(connectKey).map(HostAndPort.init), text(listenKey).map(HostAndPort.init)
        )
        let checks = text("restapi.listen").map(HostAndPort.init)
        let hosts =
            listen?.hosts.split(separator: ",").map { $0 == "localhost" ? "127.0.0.1" : String($0) } ?? []
        let wildcard = hosts.first { ["*", "0.0.0.0", "::"].contains($0) }
        let outer =
            hosts.first { $0 == connect?.hosts } ?? hosts.first { !$0.hasPrefix("127.") && $0 != "::1" }
        if let connect {
            result.setAddress(connect.hosts, from: connectKey)
        } else if wildcard == nil, let host = outer ?? hosts.first {
            result.setAddress(host, from: listenKey)
        }
        if let host = wildcard ?? outer ?? hosts.first {
            result.set("listen_address", hosts.count > 1 && wildcard != nil ? "*" : host, from: listenKey)
        }
        if wildcard == nil, hosts.count > 1 {
            let text =
                "Only one of these addresses was imported, so clients that use the others can no "
                + "longer connect. To listen on all addresses, set listen_address = '*'."
            result.remark(.attention, listenKey, text)
        }
        let listening = [checks?.hosts ?? "", result.value(of: "listen_address") ?? "*"]
        if checks != nil, Set(listening.map { ["", "0.0.0.0", "::"].contains($0) ? "*" : $0 }).count > 1 {
            result.remark(
                .attention, "restapi.listen",
                "The host part was not imported: Matriarch uses listen_address for all its ports, "
                    + "including HTTP.")
        }
        let port = listen.map { $0.port ?? "5432" } ?? connect?.port ?? "5432"
        if let mapped = connect?.port, mapped != port {
            result.remark(
                .attention, connectKey,
                "The port in this address was not imported: members connect to each other's "
                    + "listening ports directly, without port mapping.")
        }
        result.setPorts(
            clients: (port, "the port of \(listenKey)"),
            checks: checks.map { ($0.port ?? "8008", "the port of restapi.listen") })
    }

    /// Imports the names of the superuser and the replication role. Current Patroni files define these roles
    /// under `postgresql.authentication`, and old files define them directly under `postgresql`.
    private mutating func roles() {
        for base in ["postgresql.authentication.", "postgresql."] {
            let (superuser, replication) = (base + "superuser", base + "replication")
            if let name = text(superuser + ".username") {
                result.set("operator_role", name, from: superuser + ".username")
            }
            if local.take(superuser) != nil { result.suggestPasswordFile(for: superuser) }
            if let role = local.take(replication) {
                result.keepReplicationRole(role.entries?["username"]?.text, of: replication)
            }
        }
    }

    private mutating func tags() {
        guard var theirs = source.local["tags"]?.entries?.filter({ $0.value != .null }) else { return }
        _ = local.take("tags")
        var tags: [String] = []
        let mayFailOver = theirs["nofailover"].map { !$0.isTruthy }
        let origin =
            "from the tags " + theirs.keys.sorted().map(UnconvertedKeyGroup.shown).joined(separator: ", ")
        for word in ["nofailover", "nosync", "noloadbalance", "clonefrom"] {
            guard let value = theirs.removeValue(forKey: word), value.isTruthy else { continue }
            tags.append(word)
            if value.boolean != true {
                result.remark(
                    .attention, "tags.\(word)",
                    "This tag was imported as enabled, because Patroni treats any text value as "
                        + "true, even a quoted 'false'.")
            }
        }
        for (key, value) in theirs.sorted(by: { $0.key < $1.key }) {
            let path = "tags." + UnconvertedKeyGroup.shown(key)
            if key == "failover_priority", let priority = value.integer {
                // In Patroni, an explicit `nofailover` tag overrides `failover_priority`. With `nofailover:
                // false`, the member therefore needs a priority of at least 1 to remain eligible for
                // promotion.
                result.setPriority(mayFailOver == true ? max(priority, 1) : priority, of: path, in: &tags)
            } else if key == "sync_priority", value.integer == 0 {
                if !tags.contains("nosync") { tags.append("nosync") }
            } else if key == "sync_priority" || key == "nostream" {
                result.remark(
                    .noCounterpart, path,
                    "Not imported. In Matriarch every standby uses streaming replication, and synchronous "
                        + "commits wait for whichever standbys answer first.")
            } else if let label = Self.label(key, value) {
                tags.append(label)
            } else {
                let text =
                    "NOT imported: the tag may contain a secret, or does not fit the form key=value."
                result.remark(.attention, path, text)
            }
        }
        guard !tags.isEmpty else {
            return result.remark(
                .needless, "tags", "No tag was imported.")
        }
        result.set("tags", tags.joined(separator: ", "), from: origin)
    }

    private static func label(_ key: String, _ value: YAML) -> String? {
        guard let text = value.text?.trimmed, !text.isEmpty, !key.isEmpty,
            UnconvertedKeyGroup.shown(key) == key,
            !["priority", "failover_priority"].contains(key),
            !["pass", "secret", "token", "key"].contains(where: { key.lowercased().contains($0) }),
            !text.unicodeScalars.contains(where: { $0 == "," || $0 == "@" || $0.isUnprintable })
        else { return nil }
        return "\(key)=\(text)"
    }

    /// Guesses the addresses of the other members for the setting `peers`. The hosts of the DCS (such as
    /// etcd) are assumed to be the cluster's members only if this node is one of those hosts, or if the DCS
    /// is Patroni's built-in Raft.
    private mutating func peers(secretFile: String?) {
        var found: [(hosts: [String], origin: String)] = []
        for store in UnconvertedPatroniKeys.stores {
            let key = store == "raft" ? "partner_addrs" : "hosts"
            let hosts = (source.local[store]?.entries?[key]?.words ?? []).map { entry in
                HostAndPort(String(entry.split { $0 == "/" || $0 == "@" }.last ?? "")).hosts
            }
            guard store == "raft" || hosts.contains(where: { $0 == result.value(of: "node_address") }) else {
                continue
            }
            if !hosts.isEmpty { found.append((hosts, "\(store).\(key)")) }
        }
        if let host = facts.upstream { found.append(([host], "primary_conninfo")) }
        result.setPeers(
            found.flatMap(\.hosts), from: found.map(\.origin).joined(separator: ", "), secretFile: secretFile)
    }

    private mutating func durability() {
        let (mode, strict) = (dynamic.take("synchronous_mode"), dynamic.take("synchronous_mode_strict"))
        let count = dynamic.take("synchronous_node_count")
        let origin = prefix + "synchronous_mode"
        let names = [source.local, source.dynamic].compactMap {
            $0["postgresql"]?.entries?["parameters"]?.entries?["synchronous_standby_names"]?.text
        }
        if mode?.boolean == true || mode?.text?.lowercased() == "quorum" {
            let ours = strict?.boolean == true ? "quorum_strict" : "quorum"
            let both = origin + (strict == nil ? "" : ", \(prefix)synchronous_mode_strict")
            result.set("synchronous_mode", ours, from: both)
            result.noteFirstStandby()
            if let count {
                result.remark(
                    count.integer == 1 ? .needless : .attention,
                    "\(prefix)synchronous_node_count = \(count.integer.map(String.init) ?? "?")",
                    "Matriarch chooses the number itself: with two standbys, a commit waits for "
                        + "one of them; with four, it waits for two."
                        + (count.integer == 1
                            ? ""
                            : " If your synchronous_node_count is higher than Matriarch's number, "
                                + "protection against data loss will be WEAKER than under Patroni."))
            }
        } else {
            if names.first?.trimmed.isEmpty == false || facts.namesSynchronousStandbys == true {
                result.setStrictMode(from: "synchronous_standby_names")
            } else if mode != nil, mode?.boolean == nil {
                result.remark(.attention, origin, "NOT imported: the value is not true, false or quorum.")
            } else if mode == nil {
                result.remark(
                    .attention, origin,
                    "This is not set, so Patroni replicates asynchronously. Matriarch makes commits wait for "
                        + "a standby, so that a failover loses none. To keep replication asynchronous, set "
                        + "synchronous_mode = 'off'.")
            } else {
                let advice =
                    ", so a failover may lose commits. If you set 'auto' below instead, replication "
                    + "becomes synchronous once a standby that could be promoted has caught up"
                result.set("synchronous_mode", "off", from: origin + " is off" + advice)
            }
            for (key, value) in [("synchronous_mode_strict", strict), ("synchronous_node_count", count)]
            where value != nil {
                result.remark(
                    .needless, prefix + key,
                    "This setting has an effect only together with Patroni's synchronous_mode.")
            }
        }
        let key = "maximum_lag_on_failover"
        guard let lag = dynamic.take(key) else { return result.set(key, "1MB", from: "Patroni's default") }
        result.set(key, lag.integer.map(UnitValueFormat.text(bytes:)) ?? "?", from: prefix + key)
    }

    private mutating func parameters() {
        let key = "postgresql.parameters"
        for (path, value) in [(key, local.take(key)), (prefix + key, dynamic.take(key))] {
            guard let value else { continue }
            let names = (value.entries ?? [:]).keys.sorted().map(UnconvertedKeyGroup.shown).joined(
                separator: ", ")
            result.remark(
                .adopted, "\(path) (\(names))",
                "matriarch adopt --check lists the parameters that will change. To change a "
                    + "parameter after the migration, run: matriarch config set KEY=VALUE")
            guard let list = value.entries?["unix_socket_directories"]?.words,
                let first = list.first(where: { $0.hasPrefix("/") }),
                !result.suggestions.contains(where: { $0.key == "proxy_socket_directory" })
            else { continue }
            let comment =
                "Set proxy_socket_directory if clients connect through a Unix socket. The proxy then "
                + "creates a socket there, and routes those clients to the primary. The suggested "
                + "directory comes from your unix_socket_directories"
            result.suggest("proxy_socket_directory", first, comment)
        }
    }

    /// Adds remarks for Patroni's custom methods of bootstrapping a cluster and of creating a replica. Each
    /// method is configured in a section that is named after the method, so those sections are covered too.
    private mutating func methods() {
        let method = local.take("bootstrap.method")
        if method != nil {
            result.remark(
                .needless, "bootstrap.method",
                "Patroni used this setting only when it first created the cluster.")
        }
        let lists = ["create_replica_methods", "create_replica_method"]
        let named = [source.local, source.dynamic].flatMap { all in
            lists.flatMap { all["postgresql"]?.entries?[$0]?.words ?? [] }
        }.filter { !$0.isEmpty && !$0.contains(".") && UnconvertedKeyGroup.shown($0) == $0 }
        let keys = (lists + named).map { "postgresql." + $0 }.joined(separator: " ")
        let fates = [UnconvertedKeyGroup(.noCounterpart, keys, UnconvertedPatroniKeys.cloning)]
        Self.apply(fates, to: &local, prefix: "", &result)
        Self.apply(fates, to: &dynamic, prefix: prefix, &result)
        if let name = method?.text, !name.isEmpty, !name.contains("."), local.take("bootstrap." + name) != nil
        {
            result.remark(
                .needless, "bootstrap." + name,
                "Patroni used this setting only when it first created the cluster.")
        }
    }
}

import Consensus

/// Finds settings that are valid individually, but contradict each other.
struct ConfigurationCheck {
    private let configuration: Configuration

    init(_ configuration: Configuration) { self.configuration = configuration }

    /// One contradiction: the keys of the settings involved, and the error message.
    private struct SettingConflict {
        let keys: [String]
        let problem: String
    }

    /// Returns an error for every contradiction. Contradictions that involve a key in `broken` are left out,
    /// because that key's value has already been reported as invalid.
    func contradictions(leavingOut broken: [String]) -> [ConfigurationError] {
        let findings =
            membership() + machine() + ports() + pooler() + directories() + walDirectory() + roles()
            + heartbeat()
        return findings.filter { finding in !finding.keys.contains { broken.contains($0) } }.map(error)
    }

    private func error(_ finding: SettingConflict) -> ConfigurationError {
        let key = finding.keys.first { configuration.isSet($0) } ?? finding.keys[0]
        let value = Setting.named(key)?.text(in: configuration)
        return ConfigurationError(at: configuration.origin(of: key), key: key, value: value, finding.problem)
    }

    private func contradiction(_ keys: [String], _ problem: String) -> SettingConflict {
        SettingConflict(keys: keys, problem: problem)
    }

    private func certificates() -> [SettingConflict] {
        let (own, issuer) = (["tls_certificate_file", "tls_key_file"], "tls_ca_key_file")
        if configuration.isSet(issuer), let other = own.first(where: { configuration.isSet($0) }) {
            let problem =
                "this setting cannot be combined with \(other). To use your own node certificate, remove "
                + "\(issuer). To let the agent issue the certificate, remove \(other)"
            return [contradiction([issuer], problem)]
        }
        let parts = (configuration.isSet(issuer) ? [issuer] : own) + ["tls_ca_file"]
        let missing = parts.filter { !configuration.isSet($0) }
        guard !missing.isEmpty, missing.count < parts.count else { return [] }
        let problem =
            "the settings \(parts.joined(separator: ", ")) must be set together: set \(missing[0]) too"
        return [contradiction(parts, problem)]
    }

    private func membership() -> [SettingConflict] {
        var found = certificates()
        let proofs = [
            configuration.clusterSecretFile, configuration.tlsCertificateFile, configuration.tlsCAKeyFile,
        ]
        let hasProof = proofs.contains { $0 != nil }
        if !configuration.peers.isEmpty, !hasProof {
            found.append(
                contradiction(
                    ["peers", "cluster_secret_file"],
                    """
                    peers must authenticate to each other. Run 'matriarch secret create' once, \
                    copy the file to every node and set cluster_secret_file (or use certificates)
                    """))
        }
        if let expected = configuration.bootstrapExpect, expected > 1, configuration.peers.isEmpty {
            found.append(
                contradiction(
                    ["bootstrap_expect", "peers"],
                    "\(expected) members cannot find each other while peers is empty; "
                        + "set peers, or set bootstrap_expect = 1")
            )
        }
        return found
    }

    /// Returns an error if this node has no peers to join and also cannot create a new cluster by itself.
    /// Returns nil otherwise.
    func obstacleToBootstrap() -> ConfigurationError? {
        guard configuration.peers.isEmpty else { return nil }
        if configuration.nodeKind != .data {
            return error(
                contradiction(
                    ["node_kind"],
                    "a \(configuration.nodeKind) node cannot create a cluster; set peers to join one"
                ))
        }
        let (region, home) = (configuration.region, configuration.primaryRegion)
        if region == home { return nil }
        let problem =
            "this node cannot bootstrap the cluster, because it is in region '\(region)' and the first node "
            + "must be in the primary region. Either set region = '\(home)', or set peers to join an "
            + "existing cluster"
        return error(contradiction(["primary_region"], problem))
    }

    private func machine() -> [SettingConflict] {
        var found: [SettingConflict] = []
        if !configuration.isSet("node_name") {
            var probe = configuration
            do {
                try Setting.named("node_name")?.take(configuration.nodeName, &probe)
            } catch {
                let problem =
                    "node_name is not set, and the host name cannot be used as the node name "
                    + "(\(error.problem)). Set node_name"
                found.append(contradiction(["node_name"], problem))
            }
        }
        if configuration.nodeAddress.isEmpty {
            let problem =
                "node_address is not set, and this machine has only a loopback address. "
                + "Set node_address to an address that other members can reach"
            found.append(contradiction(["node_address"], problem))
        }
        if configuration.postgresBinDirectory.isEmpty, configuration.nodeKind == .data {
            let problem =
                "there is no PostgreSQL in /usr/lib/postgresql or /usr/pgsql-VERSION; install the server "
                + "package, or set postgres_bin_directory"
            found.append(contradiction(["postgres_bin_directory"], problem))
        }
        return found
    }

    private func ports() -> [SettingConflict] {
        let ports = [
            ("postgres_port", configuration.postgresPort), ("proxy_port", configuration.proxyPort),
            ("proxy_readonly_port", configuration.proxyReadonlyPort), ("http_port", configuration.httpPort),
            ("peer_port", configuration.peerPort), ("proxy_pooler_port", configuration.proxyPoolerPort),
        ].filter { $0.1 != 0 }
        return ports.indices.flatMap { i in
            ports[(i + 1)...].filter { $0.1 == ports[i].1 }.map { other in
                contradiction(
                    [other.0, ports[i].0].sorted { configuration.isSet($0) && !configuration.isSet($1) },
                    "\(ports[i].0) and \(other.0) are both \(other.1); each port needs a number of its own")
            }
        }
    }

    private func pooler() -> [SettingConflict] {
        var found: [SettingConflict] = []
        if configuration.proxyPoolerPort != 0, configuration.proxySocketDirectory == nil {
            found.append(
                contradiction(
                    ["proxy_pooler_port", "proxy_socket_directory"],
                    "a pooler needs the proxy's Unix socket to reach the primary. First set "
                        + "proxy_socket_directory. Then configure the pooler to connect to the socket in "
                        + "that directory, not to proxy_port"))
        }
        if configuration.proxyProtocol == .on, configuration.proxyPoolerPort == 0 {
            found.append(
                contradiction(
                    ["proxy_protocol", "proxy_pooler_port"],
                    "the PROXY protocol is only sent to a connection pooler: set proxy_pooler_port"))
        }
        return found
    }

    private func directories() -> [SettingConflict] {
        let data = configuration.dataDirectory
        let others = [
            ("state_directory", configuration.stateDirectory),
            ("runtime_directory", configuration.runtimeDirectory),
        ]
        return others.filter { $0.1 == data || $0.1.hasPrefix(data + "/") }.map { key, path in
            contradiction(
                [key, "data_directory"],
                "\(path) is inside data_directory \(data), which is replaced when a node is cloned; "
                    + "choose a directory outside it"
            )
        }
    }

    private func walDirectory() -> [SettingConflict] {
        guard let wal = configuration.walDirectory else { return [] }
        func lies(_ path: String, in other: String) -> Bool { path == other || path.hasPrefix(other + "/") }
        let data = configuration.dataDirectory
        let others = [("data_directory", data), ("runtime_directory", configuration.runtimeDirectory)]
        if let (key, path) = others.first(where: { lies(wal, in: $0.1) || lies($0.1, in: wal) }) {
            let problem = "\(wal) and \(key) \(path) overlap; give the WAL a directory of its own"
            return [contradiction(["wal_directory", key], problem)]
        }
        guard wal.hasPrefix(data + ".") else { return [] }
        let problem =
            "paths that begin with '\(data).' are reserved for the agent, which may delete them; "
            + "choose another directory"
        return [contradiction(["wal_directory", "data_directory"], problem)]
    }

    private func roles() -> [SettingConflict] {
        let roles = [
            ("operator_role", configuration.operatorRole), ("admin_role", configuration.adminRole),
            ("replication_role", configuration.replicationRole),
        ]
        return roles.indices.flatMap { i in
            roles[(i + 1)...].filter { $0.1 == roles[i].1 }.map { other in
                contradiction(
                    [other.0, roles[i].0],
                    "\(roles[i].0) and \(other.0) are both \(other.1); they must be different roles")
            }
        }
    }

    /// Checks that three heartbeats and the slowest network round trip fit into the part of the lease before
    /// the primary begins to stop (protocol.md: Times). The lease is the primary's time-limited permission to
    /// accept writes, and heartbeats renew it.
    private func heartbeat() -> [SettingConflict] {
        let timings = configuration.timings
        guard timings.roundTripBudget < Timings.leastRoundTrip else { return [] }
        let longest = timings.longestHeartbeat.milliseconds
        let left =
            timings.roundTripBudget > .zero
            ? "only \(UnitValueFormat.text(timings.roundTripBudget))" : "no time"
        return [
            contradiction(
                ["heartbeat_interval", "lease_duration"],
                """
                the heartbeat interval is too long for a lease of \
                \(UnitValueFormat.text(timings.lease)). Three \
                lost heartbeats would leave \(left) to renew the lease. Increase lease_duration, or set \
                heartbeat_interval to at most \(longest)ms
                """)
        ]
    }
}

extension Configuration {
    /// The reason why this node, which has no peers, cannot create a new cluster; nil if it can, or if it has
    /// peers.
    ///
    /// This is not treated as a configuration error, because a node that is already a member uses the
    /// cluster's stored state and does not need to create a cluster.
    public var obstacleToBootstrap: ConfigurationError? { ConfigurationCheck(self).obstacleToBootstrap() }
}

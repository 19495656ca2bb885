import Config
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Each key of matriarch.conf", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct EveryKeyTests {
        /// What becomes of a new value.
        enum Fate: Equatable {
            /// No agent takes it, and the refusal has these words.
            case refused(String)
            /// `doctor` names it, and the cluster's value stays.
            case reported
            case reload, agentRestart, nodeRestart
        }

        /// `@` stands for the node's directory.
        static let table: [(fate: Fate, values: [String: String])] = [
            (.refused("config set"), ["max_connections": "200"]),
            (.refused("in use"), ["http_port": "5433", "postgres_port": "6433"]),
            (.refused("ermission denied"), ["peer_port": "1"]),
            (.refused("ermission denied"), ["proxy_port": "1"]),
            (.refused("can't be renamed"), ["cluster_name": "other"]),
            (.refused("can't be renamed"), ["node_name": "other"]),
            (.refused("node_kind can't be changed"), ["node_kind": "witness"]),
            (.refused("does not have that address"), ["node_address": "10.77.0.99"]),
            (.refused("members connect to"), ["listen_address": "127.0.0.1"]),
            (.refused("stop the node, move"), ["data_directory": "@/other"]),
            (.refused("stop the node, move"), ["state_directory": "@/other"]),
            (.refused("secret rotate"), ["cluster_secret_file": "@/other.secret"]),
            (
                .refused("/none"),
                ["tls_ca_file": "/none", "tls_certificate_file": "/none", "tls_key_file": "/none"]
            ),
            (.refused("/none"), ["tls_ca_file": "/none", "tls_ca_key_file": "/none"]),
            (.refused("is missing"), ["postgres_bin_directory": "/none"]),
            (.refused("no such program"), ["hook_command": "/none"]),
            (.refused("no such program"), ["pgbackrest_program": "/none"]),
            (.refused("no such directory"), ["proxy_socket_directory": "/none"]),
            (.refused("lease"), ["watchdog_device": "@/watchdog", "watchdog_timeout": "30s"]),
            (
                .refused("start the pooler"),
                ["proxy_pooler_port": "6432", "proxy_protocol": "on", "proxy_socket_directory": "@/volume"]
            ),
            (
                .reported,
                [
                    "primary_region": "far", "tls": "off", "tls_names": "db.test", "tuning": "off",
                    "disk_read_only_at": "90%", "proxy_sessions": "keep", "proxy_tls": "passthrough",
                    "lease_duration": "9s",
                    "lease_expiry": "stop", "synchronous_mode": "off", "maximum_lag_on_failover": "1MB",
                    "maximum_replay_time": "9s", "operator_role": "boss", "admin_role": "keeper",
                    "replication_role": "copier", "operator_password_file": "@/other.secret",
                    "replication_password_file": "@/other.secret",
                ]
            ),
            (
                .reload,
                [
                    "clone_from": "member", "proxy_readonly_maximum_lag": "1GB", "drain_timeout": "2s",
                    "stop_timeout": "50s", "cold_start_wait": "9s", "sync_drop": "4s",
                    "synchronous_regions": "far",
                    "dead_member_removal": "9h", "hang_timeout": "20s", "hang_failover": "on",
                    "cascade": "off",
                    "hook_command": "/bin/true", "hook_timeout": "9s",
                ]
            ),
            (
                .agentRestart,
                [
                    "peers": "10.77.0.1", "bootstrap_expect": "5", "replication_certificates": "offer",
                    "zone": "z", "tags": "rack=1", "tuning_memory": "600MB", "allow_newer_postgres": "on",
                    "proxy_readonly_port": "6434", "proxy_hold_time": "30s", "proxy_hold_limit": "77",
                    "proxy_socket_directory": "@/volume", "pgbouncer_socket": "@/.s.PGSQL.6432",
                    "peer_port": "6501", "heartbeat_interval": "300ms", "pgbackrest_program": "/bin/true",
                    "standby_source_password_file": "@/other.secret",
                ]
            ),
            (.nodeRestart, ["postgres_port": "6433", "wal_directory": "@/wal", "listen_address": "0.0.0.0"]),
        ]

        /// These would hide a member from the test, or leave no primary, so `changeOne` has them.
        private static let ofOne = ["runtime_directory", "standby_source", "region", "log_format"]

        @Test("The table has each key") func isComplete() {
            let tried = Self.table.flatMap(\.values.keys) + Self.ofOne
            #expect(Setting.all.map(\.key).filter { !tried.contains($0) } == [])
        }

        @Test("A mistake is refused, and the member is not ready while it stands") func mistakes() throws {
            try onCluster { cluster in
                let node = try cluster.primary()
                let (good, postmaster) = (
                    try SourceTree.read(node.configurationPath), try node.process(.postmaster)
                )
                for case (.refused(let words), let values) in Self.table {
                    try set(values, on: node)
                    #expect(try node.askForReplacement().contains { $0.contains(words) }, "\(values)")
                    let checked = try node.run([cluster.programs["matriarchd"], "--check-config"])
                    #expect(checked.status == 78 && checked.error.contains(words), "\(values): \(checked)")
                    try cluster.until("\(values) makes it not ready") {
                        try node.command("status", node.name, "--check").error.contains(
                            "would fail at its next start")
                    }
                    try cluster.machine.write(good, to: node.configurationPath)
                }
                let unquoted = good + "standby_source = host=a password=sesame\n"
                try cluster.machine.write(unquoted, to: node.configurationPath)
                let told = try node.command("status", "--check").error
                #expect(told.contains("matriarch.conf:") && !told.contains("sesame"), "\(told)")
                try cluster.machine.write(good, to: node.configurationPath)
                try cluster.untilCheckPasses()
                #expect(try node.process(.postmaster) == postmaster && cluster.primary() === node)
            }
        }

        @Test("Any other value is reported until it is in force, member by member", .tags(.slow))
        func changes() throws {
            try onCluster { cluster in
                for (fate, values) in Self.table {
                    if case .refused = fate { continue }
                    let primary = try cluster.primary()
                    for node in cluster.others(than: primary) + [primary] {
                        try set(values, on: node)
                        #expect(try pending(on: node) == Set(values.keys))
                        try apply(fate, Set(values.keys), on: node)
                        try cluster.until("all is in force") { try pending(on: node).isEmpty }
                        try cluster.untilCheckPasses()
                    }
                }
                for node in cluster.nodes {
                    var readers = node.readers
                    readers.port = 6434
                    #expect(try node.value("show port", at: readers) == "6433")
                    #expect(
                        try node.value("show listen_addresses", at: node.entrance)?.hasPrefix("0.0.0.0")
                            == true)
                    #expect(
                        Files.target(of: node.dataDirectory + "/pg_wal")?.hasPrefix(node.directory + "/wal")
                            == true)
                    #expect(Files.exists(node.ownVolume + "/.s.PGSQL.5432"))
                    #expect(try node.view().member(node.name)?.tags == ["rack=1"])
                }
                try changeOne(cluster.others(than: try cluster.primary())[0], cluster)
            }
        }

        @Test(
            "Ports that change on all members at once take effect, and a new name is reported", .tags(.slow))
        func allAtOnce() throws {
            try onCluster { cluster in
                for node in cluster.nodes { try set(["peer_port": "6501"], on: node) }
                for node in cluster.nodes { try #require(try node.askForReplacement() == []) }
                try cluster.untilCheckPasses()
                for values in [["postgres_port": "6433"], ["cluster_name": "other"]] {
                    try cluster.nodes.losePower()
                    for node in cluster.nodes {
                        try set(values, on: node)
                        try node.returnPower()
                    }
                    try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                }
                let node = cluster.nodes[0]
                #expect(try node.value("show port", at: node.entrance) == "6433")
                #expect(try node.command("status", "--check").error.contains("the cluster with 'herd'"))
            }
        }

        private func apply(_ fate: Fate, _ keys: Set<String>, on node: ClusterNode) throws {
            if fate == .reload { return try node.signalAgent(SIGHUP) }
            try #require(try node.askForReplacement() == [])
            if fate == .reported {
                try until("each difference is an event", within: Arena.timeout) {
                    let events = try node.command("events", "--all", "--node", node.name).output
                    return keys.allSatisfy(events.contains)
                }
            }
            guard fate == .nodeRestart else { return }
            #expect(try pending(on: node) == keys && node.value("show port") == "5433")
            try node.stop()
            try node.start()
        }

        private func changeOne(_ node: ClusterNode, _ cluster: Cluster) throws {
            try set(["runtime_directory": "@/other"], on: node)
            #expect(try node.askForReplacement().contains { $0.contains("restart of the node") })
            try set(
                ["runtime_directory": "@/run", "region": "far", "standby_source": "host=10.77.0.9 user=u"],
                on: node)
            try #require(try node.askForReplacement() == [])
            try cluster.until("the region is recorded, and the source is reported") {
                let line = try node.view().member(node.name)
                return line?.region == "far" && line?.reason?.contains("standby_source") == true
            }
            try set(["log_format": "json"], on: node)
            try cluster.until("the log is JSON") {
                try node.signalAgent(SIGHUP)
                return node.logTail().contains("{\"")
            }
        }

        private func pending(on node: ClusterNode) throws -> Set<String> {
            let found = try node.command("doctor", "--json").output
            return Set(found.matches(of: #/the new value of (\w+) /#).map { String($0.1) })
        }

        private func set(_ values: [String: String], on node: ClusterNode) throws {
            try node.configure(values.mapValues { $0.replacing("@", with: node.directory) })
        }

        private func onCluster(_ body: (Cluster) throws -> Void) throws {
            let cluster = try Arena.makeCluster(lease: .seconds(5), settings: ["tuning_memory": "512MB"])
            try cluster.start()
            for node in cluster.nodes {
                try node.order("secret", "create", "--output", node.directory + "/other.secret")
            }
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            try body(cluster)
            try cluster.destroy()
        }
    }
}

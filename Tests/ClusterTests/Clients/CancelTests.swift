import FoundationEssentials
import Glibc
import Lab
import Platform
import Synchronization
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Cancels inside TLS", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct CancelTests {
        /// The newest way to cancel that this version of Postgres and its libpq have.
        private static let newest = CancellingClient(
            manner: [17: "libpq", 18: "libpq 3.2"][min(ChosenPostgres.major, 18)] ?? "split=8")

        private static let passthrough = ["replication_certificates": "offer", "proxy_tls": "passthrough"]

        private static var clients: [CancellingClient] {
            let protocolVersion = ChosenPostgres.major >= 18 ? "3.2" : ""
            let manners = [
                "", "split=5", "tls1.2", "tls1.2 cipher=ECDHE-ECDSA-CHACHA20-POLY1305",
                "tls1.2 cipher=ECDHE-ECDSA-AES256-SHA384",
            ]
            return (manners + (ChosenPostgres.major >= 17 ? ["direct", "libpq direct"] : [])).map {
                CancellingClient(manner: "\($0) \(protocolVersion)")
            } + [100, 512].map { CancellingClient(manner: protocolVersion, padding: $0) } + [newest]
        }

        @Test(
            "A commit that is cancelled while no standby gets WAL is not acknowledged and then lost",
            .tags(.story), arguments: ["terminate", "passthrough"])
        func cancelledCommitAndFailover(mode: String) throws {
            try Self.withCluster(settings: ["proxy_tls": mode]) { cluster, primary in
                _ = try primary.stopWalsenders()
                let told = try Self.newest.cancel(
                    "insert into t values (1)", waitingFor: "SyncRep", at: primary.entrance,
                    through: primary.entrance)
                try primary.losePower()
                let others = cluster.others(than: primary)
                try cluster.until(.primary(isNot: primary.name), seenBy: others, within: Arena.timeout)
                let rows = try Session(others[0].entrance, within: .seconds(30)).value(
                    "select count(*) from t")
                #expect(rows == "0")
                #expect(told == (mode == "terminate" ? "error 57P01" : "closed"))
            }
        }

        @Test(
            "Every kind of cancel passes through any two nodes, and spares other sessions", .tags(.slow))
        func everyKind() throws {
            try Self.withCluster { cluster, primary in
                let endpoints = cluster.entrances
                let ways = Self.clients.enumerated().map {
                    ($1, endpoints[$0 % 3], endpoints[($0 + $0 / 3 + 1) % 3])
                }
                let watch = try Session(primary.database, within: .seconds(10))
                func cancelSleeps(isStalled: Bool) throws {
                    for (client, endpoint, other) in ways {
                        let next = "pg_snapshot_xmax(pg_current_snapshot())::text::bigint"
                        let before = try #require(try watch.value("select \(next)"))
                        let told = try client.cancel(
                            "select pg_sleep(100)", waitingFor: "PgSleep", at: endpoint, through: other)
                        // Any commit, also autovacuum's, could be the cancelled session's.
                        let mayClose = try isStalled && watch.value("select \(next) > \(before)") == "t"
                        #expect(told == "error 57014" || told == "closed" && mayClose, "\(client)")
                    }
                }
                try cancelSleeps(isStalled: false)

                let readers = try endpoints.map { try Reader(at: $0) }
                let walsenders = try primary.stopWalsenders()
                try cancelSleeps(isStalled: true)
                for (count, (client, endpoint, other)) in ways.enumerated() {
                    let told = try client.cancel(
                        "set client_min_messages = error; insert into t values (1)", waitingFor: "SyncRep",
                        at: endpoint, through: other)
                    #expect(told == "closed", "\(client)")
                    #expect(try watch.value("select count(*) from t") == "\(count + 1)", "\(client)")
                }
                for reader in readers { #expect(reader.stop() == nil) }

                // The commit begins while cancels are already on their way.
                for endpoint in endpoints {
                    let told = try CancellingClient(manner: "storm").cancel(
                        "insert into t values (2)", waitingFor: "", at: endpoint, through: endpoints[0])
                    #expect(["closed", "error 57014"].contains(told))
                }
                for process in walsenders { Processes.signal(SIGCONT, process) }
            }
        }

        @Test(
            "A cancel spares sessions with short statements, though others commit meanwhile", .tags(.slow),
            arguments: [false, true])
        func busyNeighbours(withWriter: Bool) throws {
            try Self.withCluster { cluster, primary in
                let endpoints = cluster.entrances
                // It computes, as a sleeping reader seems to do while it waits for a processor.
                let spin = "do $$ begin while clock_timestamp() < now() + '100 ms' loop end loop; end $$"
                let write = "set synchronous_commit = local; insert into t select 0 from pg_sleep(0.002)"
                let writers = try withWriter ? [Reader(at: primary.database, write)] : []
                let readers = try endpoints.map { try withWriter ? Reader(at: $0) : Reader(at: $0, spin) }
                let walsenders = try primary.stopWalsenders()
                let slept = try Self.newest.cancel(
                    "select pg_sleep(100)", waitingFor: "PgSleep", at: endpoints[0], through: endpoints[1])
                // The writer's commit could be that of the cancelled session.
                #expect(slept == "error 57014" || slept == "closed")
                let told = try Self.newest.cancel(
                    "insert into t values (1)", waitingFor: "SyncRep", at: endpoints[1], through: endpoints[2]
                )
                #expect(told == "closed")
                for reader in readers + writers { #expect(reader.stop() == nil) }
                for process in walsenders { Processes.signal(SIGCONT, process) }
            }
        }

        @Test(
            "Where the proxies terminate TLS, no cancelled commit is acknowledged", .tags(.sessions),
            arguments: [["proxy_sessions": "keep", "proxy_tls": "passthrough"], [:]])
        func terminated(settings: [String: String]) throws {
            try Self.withCluster(settings: settings) { cluster, primary in
                let endpoints = cluster.entrances
                let ways = Self.clients.enumerated().map { ($1, endpoints[$0 % 3], endpoints[$0 / 2 % 3]) }
                for (client, endpoint, other) in ways {
                    let told = try client.cancel(
                        "select pg_sleep(100)", waitingFor: "PgSleep", at: endpoint, through: other)
                    #expect(told == "error 57014", "\(client)")
                }
                let walsenders = try primary.stopWalsenders()
                for (client, endpoint, other) in ways {
                    let told = try client.cancel(
                        "set client_min_messages = error; insert into t values (1)", waitingFor: "SyncRep",
                        at: endpoint, through: other)
                    #expect(told == "error 57P01", "\(client)")
                }
                for process in walsenders { Processes.signal(SIGCONT, process) }
            }
        }

        @Test(
            "In a stall, cancels hold no other session, and pg_cancel_backend() acknowledges nothing",
            .tags(.slow), arguments: [false, true])
        func stalledNeighbours(rulesNameAddresses: Bool) throws {
            try Self.withCluster(settings: [:]) { cluster, primary in
                if rulesNameAddresses { try cluster.setRulesThatNameAddresses() }
                let endpoints = cluster.entrances
                // Each statement is still running when a cancel comes, and a held reply would end its
                // session.
                let spin = "do $$ begin while clock_timestamp() < now() + '1 s' loop end loop; end $$"
                let reader = try Reader(at: cluster.others(than: primary)[0].entrance, spin)
                let walsenders = try primary.stopWalsenders()
                defer { for process in walsenders { Processes.signal(SIGCONT, process) } }
                for (endpoint, other) in zip(endpoints, endpoints.reversed()) {
                    let told = try Self.newest.cancel(
                        "select pg_sleep(100)", waitingFor: "PgSleep", at: endpoint, through: other)
                    #expect(told == "error 57014")
                }
                // This cancels the agent's write probe too, again and again.
                let waiting =
                    "select pg_cancel_backend(pid) from pg_stat_activity where wait_event = "
                    + "'SyncRep'"
                let canceller = try Reader(at: primary.database, waiting + "; select pg_sleep(0.05)")
                let writer = try Session(cluster.others(than: primary)[1].entrance, within: Arena.timeout)
                let told = try writer.outcome(of: "insert into t values (1)")
                #expect(told.contains("may not have reached the synchronous standbys"), "\(told)")
                #expect(reader.stop() == nil && canceller.stop() == nil)
            }
        }

        @Test(
            "Where commits wait for no standby, a commit after a cancel is acknowledged despite a stall",
            .tags(.slow), arguments: ["terminate", "passthrough"])
        func asynchronous(mode: String) throws {
            try Self.withCluster(settings: ["proxy_tls": mode]) { cluster, primary in
                try primary.order("config", "set", "synchronous_mode=off")
                try cluster.until("commits wait for no standby", within: Arena.timeout) {
                    try primary.value("show synchronous_standby_names") == ""
                }
                let walsenders = try primary.stopWalsenders()
                defer { for process in walsenders { Processes.signal(SIGCONT, process) } }
                let survivor =
                    "do $$ begin perform pg_sleep(100); "
                    + "exception when query_canceled then insert into t values (1); end $$"
                for (endpoint, other) in zip(cluster.entrances, cluster.entrances.reversed()) {
                    let told = try Self.newest.cancel(
                        survivor, waitingFor: "PgSleep", at: endpoint, through: other)
                    #expect(told == "done")
                }
                #expect(try primary.value("select count(*) from t") == "3")
            }
        }

        /// Three nodes with TLS, whose commits wait for a standby as long as it takes.
        ///
        /// - Parameter previous: the programs of the first node, if they are not the present ones.
        fileprivate static func withCluster(
            previous: String? = nil, settings: [String: String] = passthrough,
            _ body: (Cluster, _ primary: ClusterNode) throws -> Void
        ) throws {
            let cluster = try Arena.makeCluster(
                lease: Arena.longLease,
                settings: settings.merging(["synchronous_mode": "quorum_strict"]) { $1 })
            do {
                if let previous { try cluster.nodes[0].install(Programs(directory: previous)) }
                try cluster.start()
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                let primary = try cluster.primary()
                try Session(primary.entrance, within: .seconds(30)).run("create table t (value int)")
                try body(cluster, primary)
            } catch {
                Issue.record("logs: \(try cluster.keepLogs())")
                throw error
            }
            try cluster.destroy()
        }
    }
}

extension RealPostgres.VersionTests {

    @Test(
        "Beside a node of the last release a cancel inside TLS works, and acknowledges no commit",
        .enabled(if: previous != nil, hint), arguments: ["terminate", "passthrough", "offer"])
    func cancels(mode: String) throws {
        typealias Cancels = RealPostgres.CancelTests
        let key = mode == "offer" ? "replication_certificates" : "proxy_tls"
        try Cancels.withCluster(previous: Self.previous, settings: [key: mode]) { cluster, _ in
            let (old, new) = (cluster.nodes[0], cluster.nodes[1])
            for primary in [old, new] {
                if try cluster.primary().name != primary.name {
                    try new.order("switchover", "--to", primary.name)
                }
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                let client = CancellingClient(manner: "")
                let slept = try client.cancel(
                    "select pg_sleep(100)", waitingFor: "PgSleep", at: old.entrance, through: new.entrance)
                #expect(slept == "error 57014")
                let walsenders = try primary.stopWalsenders()
                let told = try client.cancel(
                    "insert into t values (1)", waitingFor: "SyncRep", at: old.entrance, through: new.entrance
                )
                // With `offer` each member has a key of its own, so a proxy decrypts only for its server.
                let isDecrypted = mode == "terminate" || mode == "offer" && primary.name == old.name
                #expect(told == (isDecrypted ? "error 57P01" : "closed"), "\(primary.name)")
                for process in walsenders { Processes.signal(SIGCONT, process) }
                let session = try Session(primary.database, within: .seconds(10))
                try session.run("insert into t values (2)", within: Arena.timeout)
                let place = try session.value("select pg_current_wal_lsn()") ?? ""
                let caughtUp = "select count(*) from pg_stat_replication where replay_lsn >= '\(place)'"
                try cluster.until("both standbys stream again", within: Arena.timeout) {
                    try session.value(caughtUp) == "2"
                }
                try cluster.until(cluster.isSettled, within: Arena.timeout)
            }
        }
    }
}

/// A session that runs one statement all the time.
private final class Reader: Sendable {
    private let state = Mutex<(isStopped: Bool, failure: String?)>((false, nil))

    init(at endpoint: Endpoint, _ statement: String = "select pg_sleep(0.02)") throws {
        try Thread.start(name: "reader") { [self] in
            do {
                let session = try Session(endpoint, within: .seconds(30))
                while !state.withLock({ $0.isStopped }) { try session.run(statement) }
            } catch {
                state.withLock { $0.failure = "\(error)" }
            }
        }.detach()
    }

    /// - Returns: why the session ended before, if it did.
    func stop() -> String? {
        state.withLock { state in
            state.isStopped = true
            return state.failure
        }
    }
}

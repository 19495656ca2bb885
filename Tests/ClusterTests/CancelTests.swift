import FoundationEssentials
import Glibc
import Lab
import Platform
import Synchronization
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Cancels inside TLS", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct CancelTests {
        /// The newest way to cancel that this version of Postgres and its libpq have.
        private static let newest = CancellingClient(
            manner: [17: "libpq", 18: "libpq 3.2"][ChosenPostgres.major] ?? "split=8")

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

        @Test("A commit that is cancelled while no standby gets WAL is not acknowledged and then lost")
        func cancelledCommitAndFailover() throws {
            try Self.withCluster { herd, primary in
                _ = try primary.stopWalsenders()
                let told = try Self.newest.cancel(
                    "insert into t values (1)", waitingFor: "SyncRep", at: primary.entrance,
                    through: primary.entrance)
                try primary.losePower()
                let others = herd.others(than: primary)
                try herd.until(.primary(isNot: primary.name), seenBy: others, within: Arena.patience)
                let rows = try Session(others[0].entrance, within: .seconds(30)).value(
                    "select count(*) from t")
                #expect(rows == "0")
                #expect(told == "closed")
            }
        }

        @Test("Every kind of cancel works through any two nodes, and spares the other sessions")
        func everyKind() throws {
            try Self.withCluster { herd, primary in
                let doors = herd.entrances
                let ways = Self.clients.enumerated().map { ($1, doors[$0 % 3], doors[($0 + $0 / 3 + 1) % 3]) }
                func cancelSleeps() throws {
                    for (client, door, other) in ways {
                        let told = try client.cancel(
                            "select pg_sleep(100)", waitingFor: "PgSleep", at: door, through: other)
                        #expect(told == "error 57014", "\(client)")
                    }
                }
                try cancelSleeps()

                let readers = try doors.map(Reader.init)
                let walsenders = try primary.stopWalsenders()
                try cancelSleeps()
                let watch = try Session(primary.database, within: .seconds(10))
                for (count, (client, door, other)) in ways.enumerated() {
                    let told = try client.cancel(
                        "set client_min_messages = error; insert into t values (1)", waitingFor: "SyncRep",
                        at: door, through: other)
                    #expect(told == "closed", "\(client)")
                    #expect(try watch.value("select count(*) from t") == "\(count + 1)", "\(client)")
                }
                for reader in readers { #expect(reader.stop() == nil) }

                // The commit begins while cancels are already on their way.
                for door in doors {
                    let told = try CancellingClient(manner: "storm").cancel(
                        "insert into t values (2)", waitingFor: "", at: door, through: doors[0])
                    #expect(["closed", "error 57014"].contains(told))
                }
                for process in walsenders { Processes.signal(SIGCONT, process) }
            }
        }

        /// Three nodes with TLS, whose commits wait for a standby as long as it takes.
        ///
        /// - Parameter previous: the programs of the first node, if they are not the present ones.
        fileprivate static func withCluster(
            previous: String? = nil, _ body: (Herd, _ primary: HerdNode) throws -> Void
        ) throws {
            let herd = try Arena.makeHerd(
                lease: Arena.longLease,
                settings: ["synchronous_mode": "quorum_strict", "replication_certificates": "offer"])
            do {
                if let previous { try herd.nodes[0].install(Programs(directory: previous)) }
                try herd.start()
                try herd.until(herd.bearsALoss, within: Arena.patience)
                let primary = try herd.primary()
                try Session(primary.entrance, within: .seconds(30)).run("create table t (value int)")
                try body(herd, primary)
            } catch {
                Issue.record("logs: \(try herd.keepLogs())")
                throw error
            }
            try herd.destroy()
        }
    }
}

extension RealPostgres.VersionTests {
    private static let oldest = ProcessInfo.processInfo.environment["MATRIARCH_OLDEST"]

    @Test(
        "Beside a node of release 0.2 a cancel inside TLS works, or waits while commits are stalled",
        .enabled(if: oldest != nil, "MATRIARCH_OLDEST is not set: `make versions` sets it"))
    func cancels() throws {
        typealias Cancels = RealPostgres.CancelTests
        try Cancels.withCluster(previous: Self.oldest) { herd, _ in
            let (old, new) = (herd.nodes[0], herd.nodes[1])
            for primary in [old, new] {
                if try herd.primary().name != primary.name {
                    try new.order("switchover", "--to", primary.name)
                }
                try herd.until(herd.bearsALoss, within: Arena.patience)
                let client = CancellingClient(manner: "")
                let slept = try client.cancel(
                    "select pg_sleep(100)", waitingFor: "PgSleep", at: old.entrance, through: new.entrance)
                #expect(slept == "error 57014")
                let walsenders = try primary.stopWalsenders()
                let told = try client.cancel(
                    "insert into t values (1)", waitingFor: "SyncRep", at: old.entrance, through: new.entrance
                )
                #expect(told == "not cancelled")
                for process in walsenders { Processes.signal(SIGCONT, process) }
                let session = try Session(primary.database, within: .seconds(10))
                try session.run("insert into t values (2)", within: Arena.patience)
                let place = try session.value("select pg_current_wal_lsn()") ?? ""
                let caughtUp = "select count(*) from pg_stat_replication where replay_lsn >= '\(place)'"
                try herd.until("both standbys stream again", within: Arena.patience) {
                    try session.value(caughtUp) == "2"
                }
                try herd.until(herd.isSettled, within: Arena.patience)
            }
        }
    }
}

/// A session that reads all the time.
private final class Reader: Sendable {
    private let state = Mutex<(isStopped: Bool, failure: String?)>((false, nil))

    init(at door: Door) throws {
        try Thread.start(name: "reader") { [self] in
            do {
                let session = try Session(door, within: .seconds(30))
                while !state.withLock({ $0.isStopped }) { try session.run("select pg_sleep(0.02)") }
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

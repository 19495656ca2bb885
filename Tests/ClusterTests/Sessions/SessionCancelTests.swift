import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Cancels in a switchover", .tags(.sessions), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster, .requiresTools("python3"))
    struct SessionCancelTests {
        private static let patient = ["drain_timeout": "60s", "proxy_hold_time": "60s"]
        private static let notes = "select string_agg(text, '; ') from notes"
        private static let sessions = "select count(*) from pg_stat_activity where usename = 'app'"

        @Test("A held statement never runs once it is cancelled or its client has closed")
        func heldStatements() throws {
            try SessionStage.run(spares: 1, settings: Self.patient) { stage in
                let (cluster, proxy, old) = (
                    stage.cluster, stage.cluster.spares[0], try stage.cluster.primary()
                )
                try proxy.configure(["node_kind": "proxy"])
                try proxy.start()
                try cluster.until(
                    Condition("the proxy is ready") { $0.member(proxy.name)?.ready == true },
                    within: Arena.timeout)
                let directory = try TemporaryDirectory("cancels")
                let clients = try startClients("move", in: directory, through: [proxy, old], stage)
                // A server process that can't end keeps the drain going, and no session is excused for it.
                let frozen = try Session(old.database, within: Arena.timeout)
                let process = try #require(Int32(try frozen.outcome(of: "select pg_backend_pid()")))
                do {
                    try #require(kill(process, SIGSTOP) == 0)
                    defer { kill(process, SIGCONT) }
                    try cluster.beginDrain()
                    try cluster.until("the sessions have left the primary", within: Arena.timeout) {
                        // The drain may end this session too.
                        (try? old.value(Self.sessions)) == "0"
                    }
                    try directory.write("", to: "held")
                    try cluster.until("the cancels are sent", within: Arena.timeout) {
                        access(directory.file("sent"), F_OK) == 0
                    }
                }
                let outcome = try clients.value()
                #expect(outcome.status == 0, "\(outcome.error)")
                try cluster.until(.primary(isNot: old.name), within: Arena.timeout)
                try cluster.until("the clients are gone") { try stage.administer(Self.sessions) == "0" }
                #expect(try stage.administer(Self.notes) == "wanted")
                try proxy.losePower()
                try old.order("member", "remove", proxy.name, "--yes")
            }
        }

        @Test(
            "A cancel counts while an open transaction lets held sessions through", arguments: [false, true])
        func excusedStatements(rulesNameAddresses: Bool) throws {
            try SessionStage.run(settings: Self.patient) { stage in
                let (cluster, old) = (stage.cluster, try stage.cluster.primary())
                if rulesNameAddresses { try cluster.setRulesThatNameAddresses() }
                let directory = try TemporaryDirectory("cancels")
                let clients = try startClients(
                    "drain", in: directory, through: cluster.others(than: old), stage)
                let blocker = try stage.open(old)
                try blocker.run("begin")
                try cluster.beginDrain()
                try directory.write("", to: "held")
                let outcome = try clients.value()
                #expect(outcome.status == 0, "\(outcome.error)")
                #expect(try blocker.outcome(of: "commit") == "null")
                try cluster.until(.primary(isNot: old.name), within: Arena.timeout)
                #expect(try stage.administer(Self.notes) == "wanted")
            }
        }

        @Test("A statement that runs during the drain can be cancelled", arguments: ["keep", "close"])
        func runningStatement(mode: String) throws {
            try SessionStage.run(settings: Self.patient.merging(["proxy_sessions": mode]) { $1 }) { stage in
                let (cluster, old) = (stage.cluster, try stage.cluster.primary())
                let session = try stage.open(cluster.others(than: old)[0])
                let error = #expect(throws: SessionError.self) {
                    try session.run(
                        "insert into notes (text) select 'late' from pg_sleep(30)",
                        cancelledThrough: old.entrance,
                        cancelledWhen: {
                            try cluster.beginDrain()
                            return true
                        }, within: Arena.timeout)
                }
                let told = String(describing: error)
                #expect(told.contains("canceling statement due to user request"), "\(told)")
                try cluster.until(.primary(isNot: old.name), within: Arena.timeout)
                #expect(try stage.administer(Self.notes) == nil)
                if mode == "keep" { #expect(try session.outcome(of: "select 1") == "1") }
            }
        }

        @Test(
            "A cancel inside TLS works during the drain, and a login waits for the next primary",
            arguments: [false, true])
        func encryptedCancel(rulesNameAddresses: Bool) throws {
            try SessionStage.run(settings: Self.patient.merging(["proxy_sessions": "close"]) { $1 }) {
                stage in
                let (cluster, old) = (stage.cluster, try stage.cluster.primary())
                if rulesNameAddresses { try cluster.setRulesThatNameAddresses() }
                let (entry, blocker) = (cluster.others(than: old)[0], try stage.open(old))
                try blocker.run("begin")
                let directory = try TemporaryDirectory("cancel")
                let client = CancellingClient(manner: "after=\(directory.file("draining"))")
                let told = try Beside {
                    try client.cancel(
                        "insert into notes (text) select 'late' from pg_sleep(100)", waitingFor: "PgSleep",
                        at: entry.entrance, through: entry.entrance)
                }
                try cluster.until("the statement runs", within: Arena.timeout) {
                    access(directory.file("draining.ready"), F_OK) == 0
                }
                try cluster.beginDrain()
                try directory.write("", to: "draining")
                #expect(try told.value() == "error 57014")
                let logins = try cluster.nodes.map { node in try Beside { try stage.open(node) } }
                try cluster.until("the logins have begun", within: Arena.timeout) {
                    try stage.metric("matriarch_proxy_held") > 0
                }
                try blocker.run("commit")
                for login in logins { #expect(try login.value().outcome(of: Self.notes) == "null") }
                try cluster.until(.primary(isNot: old.name), within: Arena.timeout)
            }
        }

        @Test("A commit that follows a cancel during the drain is acknowledged, and its session moves")
        func cancelledCommit() throws {
            try SessionStage.run(settings: Self.patient) { stage in
                let (cluster, old) = (stage.cluster, try stage.cluster.primary())
                let session = try stage.open(cluster.others(than: old)[0])
                // The statement survives the cancel, so its commit is acknowledged under the cancel's hold.
                try session.run(
                    """
                    do $$ begin perform pg_sleep(30);
                    exception when query_canceled then insert into notes (text) values ('late'); end $$
                    """, cancelledThrough: old.entrance,
                    cancelledWhen: {
                        try cluster.beginDrain()
                        return true
                    }, within: Arena.timeout)
                try cluster.until(.primary(isNot: old.name), within: Arena.timeout)
                #expect(try session.outcome(of: Self.notes) == "late")
            }
        }

        /// The sessions go through the first node, and cancels through each.
        private func startClients(
            _ scene: String, in directory: TemporaryDirectory, through nodes: [ClusterNode],
            _ stage: SessionStage
        ) throws -> Beside<Tool.Outcome> {
            let words = [
                "/usr/bin/python3", SourceTree.root + "/Tests/Drivers/cancels.py", directory.path, scene,
            ]
            let clients = try Beside {
                try Tool.attempt(words + nodes.map(\.entrance.address), within: .seconds(300))
            }
            try stage.cluster.until("the sessions are open", within: Arena.timeout) {
                access(directory.file("open"), F_OK) == 0
            }
            return clients
        }
    }
}

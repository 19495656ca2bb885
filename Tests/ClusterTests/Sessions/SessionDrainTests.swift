import Glibc
import Lab
import Platform
import Synchronization
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Kept sessions at work", .tags(.sessions), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct SessionDrainTests {
        @Test("A transaction that waits for a held session commits, and one that outlasts the drain ends")
        func transactions() throws {
            try SessionStage.run { stage in
                let nodes = stage.cluster.nodes
                let (writing, asking) = (try stage.open(nodes[0]), try stage.open(nodes[1]))
                try writing.run("begin; insert into notes (text) values ('waited')")
                try stage.cluster.beginDrain()
                for _ in 1...3 { #expect(try asking.outcome(of: "select pg_sleep(0.06)") == "") }
                try writing.run("commit")
                try stage.cluster.until(stage.cluster.bearsALoss, within: Arena.timeout)
                #expect(try writing.outcome(of: "select count(*) from notes") == "1")

                try writing.run("begin; insert into notes (text) values ('late')")
                try stage.switchOver()
                #expect(try writing.outcome(of: "commit").contains("longer than drain_timeout"))
                #expect(try asking.outcome(of: "select count(*) from notes") == "1")
            }
        }

        @Test("No notification, sequence value or login under way is lost in switchovers")
        func busyClients() throws {
            try SessionStage.run { stage in
                let nodes = stage.cluster.nodes
                let isOver = SharedValue(false)
                let listeners = try nodes.map { try stage.open($0) }
                for listener in listeners { try listener.run("listen news") }
                let notifiers = try nodes.map { node in
                    let session = try stage.open(node)
                    return try Self.repeating(until: isOver) {
                        try session.run("notify news, '\(node.name) \($0)'", within: Arena.timeout)
                    }
                }
                let inserting = try stage.open(nodes[0])
                let inserter = try Self.repeating(until: isOver) { _ in
                    let id = try inserting.outcome(of: "insert into notes default values returning id")
                    #expect(try inserting.outcome(of: "select lastval()") == id)
                }
                let visitor = try Self.repeating(until: isOver) { round in
                    try stage.open(nodes[round % 3]).run(
                        "notify news, 'visit \(round)'", within: Arena.timeout)
                }
                defer { isOver.value = true }
                for _ in 1...5 { try stage.switchOver() }
                isOver.value = true
                let sent = try (notifiers + [visitor]).map { try $0.value() }.reduce(0, +)
                #expect(try stage.administer("select count(*) from notes") == "\(try inserter.value())")
                for listener in listeners {
                    try listener.run("select", within: Arena.timeout)
                    let heard = listener.notifications()
                    #expect(heard.count == sent && Set(heard).count == sent)
                }
            }
        }

        /// - Returns: the number of rounds.
        private static func repeating(
            until isOver: SharedValue<Bool>, _ round: @escaping (Int) throws -> Void
        )
            throws
            -> Beside<Int>
        {
            try Beside {
                var count = 0
                while !isOver.value {
                    try round(count)
                    count += 1
                    pause(.milliseconds(5))
                }
                return count
            }
        }

        @Test("Sessions live through a signal, a stop of the node, a rolling restart and a region move")
        func everyPlannedChange() throws {
            try SessionStage.run(spares: 1) { stage in
                let cluster = stage.cluster
                let first = try cluster.primary()
                let home = cluster.others(than: first)[0]
                let session = try stage.open(home)
                try session.run("set app.tenant = 'kept'")
                func expectMove(_ change: () throws -> Void) throws {
                    let process = try session.outcome(of: "select pg_backend_pid()")
                    try change()
                    #expect(try session.outcome(of: "show app.tenant") == "kept")
                    #expect(try session.outcome(of: "select pg_backend_pid()") != process)
                    try cluster.until(cluster.isWhole, within: Arena.timeout)
                    try cluster.until(.counted(2), within: Arena.timeout)
                }
                let far = cluster.spares[0]
                try Arena.untilPromisesAreOver(cluster, lease: .seconds(4))
                try expectMove {
                    try first.stop(within: Arena.timeout)
                    try first.start()
                }
                try expectMove {
                    let old = try cluster.primary()
                    try old.signalAgent(SIGUSR1)
                    try cluster.until(.primary(isNot: old.name), within: Arena.timeout)
                }
                try expectMove { try home.order("restart", "--rolling", within: Arena.timeout * 2) }
                try far.configure(["region": "far"])
                try far.start()
                try cluster.until(.replica(far.name), within: Arena.timeout)
                try expectMove { for region in ["far", "here"] { try home.order("region", "move", region) } }
                try home.order("member", "remove", far.name, "--yes")
            }
        }

        @Test(
            "A cancel finds a session that has moved, through any node, and after upgrades")
        func cancelsAndUpgrades() throws {
            try SessionStage.run { stage in
                let nodes = stage.cluster.nodes
                let sessions = try nodes.flatMap {
                    [try stage.open($0), try stage.open($0, SessionStage.plain)]
                }
                for session in sessions { try session.run("set app.tenant = 'kept'; listen news") }
                func expectAllWhole() throws {
                    let sleeping = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'"
                    for (index, session) in sessions.enumerated() {
                        let error = #expect(throws: SessionError.self) {
                            try session.run(
                                "select pg_sleep(100)", cancelledThrough: nodes[index % 3].entrance
                            ) {
                                try stage.administer(sleeping) == "1"
                            }
                        }
                        #expect("\(error as Any)".contains("57014"))
                        #expect(try session.outcome(of: "show app.tenant") == "kept")
                        let large = try session.outcome(
                            of: "select '\(String(repeating: "x", count: 3 << 20))'")
                        #expect(large.utf8.count == 3 << 20)
                    }
                }
                for round in 1...2 {
                    try stage.switchOver()
                    try expectAllWhole()
                    for node in nodes {
                        try node.signalAgent(SIGUSR2)
                        try node.signal(SIGUSR2, .relay)
                        try stage.cluster.until("\(node.name)'s proxy is replaced", within: Arena.timeout) {
                            node.log().ranges(of: "is restarting in place").count == round
                        }
                        try stage.cluster.until(stage.cluster.bearsALoss, within: Arena.timeout)
                    }
                    try expectAllWhole()
                }
                try stage.switchOver()
                try expectAllWhole()
            }
        }

        @Test("A session ends if the switchover becomes a failover that loses its commit")
        func lostCommit() throws {
            let settings = ["proxy_sessions": "keep", "synchronous_mode": "off", "drain_timeout": "60s"]
            let cluster = try Arena.makeCluster(lease: .seconds(4), settings: settings)
            try Arena.trial(on: cluster, once: cluster.isSettled) { cluster, trial in
                let primary = try cluster.primary()
                let others = cluster.others(than: primary)
                trial.writer.stop()
                let open = { (node: ClusterNode) in try Session(node.entrance, within: Arena.timeout) }
                let (idle, writing, blocker) = (try open(others[0]), try open(others[0]), try open(primary))
                try idle.run("set app.tenant = 'kept'")
                try blocker.run("begin")
                try cluster.beginDrain()
                func untilRead(_ process: String) throws {
                    try cluster.until("the proxy has read the session") {
                        try primary.value(
                            "select query !~ 'pg_backend_pid' and now() - state_change > '0.3 s' "
                                + "from pg_stat_activity where pid = \(process)"
                        ) == "t"
                    }
                }
                try untilRead(try idle.outcome(of: "select pg_backend_pid()"))
                _ = try primary.stopWalsenders()
                try untilRead(try writing.outcome(of: "create table lost (); select pg_backend_pid()"))
                try primary.losePower()
                try cluster.until(.primary(isNot: primary.name), seenBy: others, within: Arena.timeout)
                #expect(try idle.outcome(of: "show app.tenant") == "kept")
                #expect(try writing.outcome(of: "select").contains("may be missing some of"))
            }
        }

        @Test("When a process is lost in a switchover, each session goes on whole or ends")
        func losses() throws {
            try SessionStage.run { stage in
                let cluster = stage.cluster
                let faults: [(part: ClusterNode.Part, isOfPrimary: Bool)] = [
                    (.agent, true), (.postmaster, true), (.guardian, true), (.relay, true), (.agent, false),
                    (.postmaster, false), (.relay, false),
                ]
                for (fault, isHeld) in faults.flatMap({ [($0, true), ($0, false)] }) {
                    try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                    let primary = try cluster.primary()
                    let sessions = try cluster.nodes.map { try stage.open($0) }
                    let mark = "\(fault) \(isHeld)"
                    for session in sessions {
                        try session.run(
                            "set app.mark = '\(mark)'; insert into notes (text) values ('\(mark)')")
                    }
                    // An open transaction keeps the switchover in its drain.
                    let blocker = try Session(primary.entrance, within: Arena.timeout)
                    if isHeld { try blocker.run("begin") }
                    try stage.cluster.beginDrain()
                    pause(.milliseconds(Int.random(in: 0...300)))
                    let victim = fault.isOfPrimary ? primary : cluster.others(than: primary)[0]
                    // The primary's Postgres may have stopped by now.
                    if let process = try? victim.process(fault.part) { Processes.signal(SIGKILL, process) }
                    if fault.part == .agent { _ = try victim.waitForAgent(within: Arena.timeout) }
                    let whole = "select count(*) from notes where text = current_setting('app.mark')"
                    let asked = try sessions.map { session in try Beside { try session.outcome(of: whole) } }
                    for outcome in try asked.map({ try $0.value() }) {
                        #expect(outcome == "3" || outcome.hasPrefix("ended: "), "\(mark)")
                    }
                    if victim.agentPID == nil { try victim.start() }
                }
                try cluster.until(cluster.isWhole, within: Arena.timeout)
            }
        }
    }
}

import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Moving in from another manager", .tags(.migration), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct ManagerTests {
        @Test(
            "The page is typed on Patroni in synchronous mode", .tags(.plain),
            .requiresTools("patroni", "etcd"))
        func patroni() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            let patroni = try PatroniCluster(.synchronous, on: BareMachines(of: cluster)).start()
            let first = try patroni.untilWhole()
            try patroni.untilSynchronous(first)
            // Few clusters are still on their first timeline.
            try patroni.switchOver(from: first)
            try patroni.control(["edit-config", "--force", "--set", "slots.vault.type=physical"])
            let move = try Move(cluster, from: patroni)
            try patroni.untilSynchronous(move.primary)
            try cluster.until("Patroni makes the permanent slot") {
                try move.slots(move.primary).contains("vault")
            }
            try move.underLoad {
                try move.expectRefusal(on: move.primary, "Patroni (process")
                try move.type("Patroni", block: 0, on: move.primary)
                try move.expectRefusal(on: move.standbys[0], "Patroni (process")
                for member in cluster.nodes.indices { try move.type("Patroni", block: 1, on: member) }
                try move.ask("select pg_create_physical_replication_slot('mine', true)", on: move.primary)
                try move.adoptAll(keeping: ["mine", "vault"])
            }
            try cluster.destroy()
        }

        @Test("The page is typed on repmgr", .requiresTools("repmgrd"))
        func repmgr() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            let move = try Move(cluster, from: try RepmgrCluster(.quick, on: BareMachines(of: cluster)))
            try move.ask("select pg_create_physical_replication_slot('mine', true)", on: move.primary)
            try move.underLoad {
                try move.expectRefusal(on: move.primary, "repmgrd (process")
                try move.type("repmgr", block: 0, on: move.primary)
                try move.type("repmgr", block: 1, on: move.primary)
                try move.expectRefusal(
                    on: move.primary, "repmgrd is still connected to this Postgres from 10.77.0.")
                for member in move.standbys { try move.type("repmgr", block: 1, on: member) }
                try move.adoptAll(keeping: ["mine"])
                let advice = try move.type("5. Afterwards", on: move.primary, mayFail: true)
                #expect(advice.contains("drop extension repmgr. If the database"), "\(advice)")
                for statement in ["drop database repmgr", "drop role repmgr"] {
                    try move.ask(statement, on: move.primary)
                }
            }
            try cluster.destroy()
        }
    }
}

/// An operator who types docs/operate/migrate.md on the machines of a cluster.
private final class Move {
    let primary: Int
    let standbys: [Int]
    private let cluster: Cluster
    private let rival: any Rival
    private let page: ManualPage

    init(_ cluster: Cluster, from rival: any Rival) throws {
        (self.cluster, self.rival, page) = (cluster, rival, try ManualPage("docs/operate/migrate.md"))
        let primary = try rival.untilWhole()
        self.primary = primary
        standbys = cluster.nodes.indices.filter { $0 != primary }
        try cluster.bootstrap(from: cluster.nodes[primary])
    }

    /// Paths are the laboratory's, and the laboratory stands in for systemd and `runuser`.
    @discardableResult
    func type(_ heading: String, block: Int = 0, on member: Int, mayFail: Bool = false) throws -> String {
        let (node, machine) = (cluster.nodes[member], rival.machines.all[member])
        let blocks = page.blocks.filter { $0.heading == heading }
        var said = ""
        for line in try #require(blocks.dropFirst(block).first, "no block below '\(heading)'").lines {
            let words = line.replacing("/var/lib/postgresql/15/main", with: machine.dataDirectory)
                .replacing("/etc/patroni/config.yml", with: machine.directory + "/patroni.yml")
                .replacing("/etc/repmgr.conf", with: machine.directory + "/repmgr.conf")
                .replacing("runuser -u postgres -- ", with: "").split(separator: " ").map(String.init)
            if line == "systemctl disable --now \(rival.agent)" {
                try rival.stop(member)
            } else if line == "systemctl enable --now matriarchd" {
                try node.start()
            } else if words.first == "matriarch" {
                let outcome = try node.command(Array(words.dropFirst()), within: Arena.timeout)
                said += outcome.output + outcome.error
                try #require(mayFail || outcome.status == 0, "\(line): \(said)")
            } else {
                said += try machine.run(words)
            }
        }
        return said
    }

    /// Both the check and the adoption name the obstacle, and Postgres keeps running.
    func expectRefusal(on member: Int, _ words: String) throws {
        let said = try type("1. Prepare", on: member, mayFail: true)
        #expect(said.contains(words), "\(said)")
        let data = rival.machines.all[member].dataDirectory
        let outcome = try cluster.nodes[member].command("adopt", "--stop", data)
        try #require(outcome.status == 1 && (outcome.output + outcome.error).contains(words), "\(outcome)")
        #expect(try ask("select 1", on: member) == ["1"])
    }

    /// Asks the machine's own Postgres, whoever runs it.
    @discardableResult
    func ask(_ statement: String, on member: Int) throws -> [String] {
        let node = cluster.nodes[member]
        let session = try Session(
            node.agentPID == nil ? rival.endpoints[member] : node.database, within: .seconds(20))
        return try session.run(statement, within: Arena.timeout).compactMap { $0.first ?? nil }
    }

    func slots(_ member: Int) throws -> [String] {
        try ask(
            "select slot_name from pg_replication_slots where slot_name !~ '^matriarch_' order by 1",
            on: member)
    }

    /// Runs the move under pgbench and a writer, and then lets the primary's machine fail.
    func underLoad(_ move: () throws -> Void) throws {
        let node = cluster.nodes[primary]
        try PgBench.prepare(node.entrance, scale: 1)
        try Writer.prepare(node.entrance)
        let load = try SteadyLoad(through: cluster.entrances, perSecond: 20)
        defer { load.stop() }
        let trial = (
            writer: Writer(through: cluster.entrances, every: Writer.beat * 5, staysAtStandbys: true),
            watch: SingleWriterWatch(at: cluster.databaseEndpoints)
        )
        defer {
            trial.writer.stop()
            trial.watch.stop()
        }
        try trial.writer.start()
        try trial.watch.start()
        try cluster.until("the writer writes", within: Arena.timeout) { trial.writer.count > 20 }
        try move()
        try node.losePower()
        let failedOver = try cluster.until(
            .primary(isNot: node.name), seenBy: cluster.others(than: node), within: Arena.timeout)
        let before = trial.writer.count
        try cluster.until("writes go on", within: Arena.timeout) { trial.writer.count > before + 20 }
        let endpoint = try cluster.node(failedOver.primary ?? "").database
        #expect(try trial.writer.lost(readingFrom: endpoint).isEmpty)
        #expect(try SteadyLoad.booksBalance(at: endpoint))
        #expect(trial.watch.violations == [])
    }

    /// Steps 3 and 4, and what the page promises of them.
    func adoptAll(keeping kept: [String]) throws {
        let files = try rival.machines.all.map { try inode($0.dataDirectory) }
        let slotsBefore = try slots(primary)
        try #require(slotsBefore.count == kept.count + standbys.count, "\(slotsBefore)")
        for member in cluster.nodes.indices { try type("1. Prepare", on: member) }
        let said = try type("3. Adopt the primary", on: primary)
        #expect(!said.contains("WARNING: Patroni") && !said.contains("can't check for"), "\(said)")
        try cluster.until(.primary(is: cluster.nodes[primary].name), within: Arena.timeout)
        let streams = "select count(*) from pg_stat_replication where state = 'streaming'"
        try cluster.until("the old standbys stream through the proxy", within: Arena.timeout) {
            try ask(streams, on: primary) == ["2"]
        }
        #expect(try slots(primary) == slotsBefore)
        for (done, member) in standbys.enumerated() {
            #expect(try ask("select pg_is_in_recovery()", on: member) == ["t"])
            try type("4. Adopt each standby", on: member)
            try cluster.until(.replica(cluster.nodes[member].name), within: Arena.timeout)
            try cluster.until("the agent drops this standby's old slot, and no other", within: Arena.timeout)
            {
                try slots(primary).count == slotsBefore.count - done - 1
            }
        }
        try cluster.until(cluster.bearsALoss, within: Arena.timeout)
        #expect(try slots(primary) == kept)
        let events = try cluster.nodes[primary].order("events").output
        #expect(events.contains("was dropped: the standby that used the slot is now a member"), "\(events)")
        #expect(
            try cluster.nodes.map { try inode($0.dataDirectory) } == files, "a member has copied its data")
        for member in cluster.nodes.indices { try expectTidy(member) }
    }

    private func expectTidy(_ member: Int) throws {
        let data = cluster.nodes[member].dataDirectory
        #expect(try Files.list(data).filter { $0.contains(/^patroni|[.]backup$|base[.]conf$/) } == [])
        #expect(try !Files.readText(data + "/postgresql.conf").contains("Patroni!"))
        #expect(try ask("show shared_preload_libraries", on: member) == [""])
        let lines = """
            select name from pg_file_settings where sourcefile ~ '/postgresql[a-z.]*conf$'
            and name in ('synchronous_standby_names', 'primary_conninfo', 'primary_slot_name')
            """
        #expect(try ask(lines, on: member) == [])
    }

    /// A clone makes this file anew.
    private func inode(_ data: String) throws -> String {
        try Tool.run(["stat", "--format=%i %W", data + "/base/1/PG_VERSION"])
    }
}

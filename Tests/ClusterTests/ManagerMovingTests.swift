import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Moving in from another manager", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct ManagerMovingTests {
        @Test("The page is typed on Patroni in synchronous mode", .requiresTools("patroni", "etcd"))
        func patroni() throws {
            let herd = try Arena.makeHerd(lease: Arena.longLease)
            let patroni = try PatroniCluster(.synchronous, on: BareMachines(of: herd)).start()
            let first = try patroni.untilWhole()
            try patroni.untilSynchronous(first)
            // Few clusters are still on their first timeline.
            try patroni.switchOver(from: first)
            try patroni.control(["edit-config", "--force", "--set", "slots.vault.type=physical"])
            let move = try Move(herd, from: patroni)
            try patroni.untilSynchronous(move.primary)
            try herd.until("Patroni makes the permanent slot") {
                try move.slots(move.primary).contains("vault")
            }
            try move.underLoad {
                try move.expectRefusal(on: move.primary, "Patroni (process")
                try move.type("Patroni", block: 0, on: move.primary)
                try move.expectRefusal(on: move.standbys[0], "Patroni (process")
                for member in herd.nodes.indices { try move.type("Patroni", block: 1, on: member) }
                try move.ask("select pg_create_physical_replication_slot('mine', true)", on: move.primary)
                try move.adoptAll(keeping: ["mine", "vault"])
            }
            try herd.destroy()
        }

        @Test("The page is typed on repmgr", .requiresTools("repmgrd"))
        func repmgr() throws {
            let herd = try Arena.makeHerd(lease: Arena.longLease)
            let move = try Move(herd, from: try RepmgrCluster(.quick, on: BareMachines(of: herd)))
            try move.ask("select pg_create_physical_replication_slot('mine', true)", on: move.primary)
            try move.underLoad {
                try move.expectRefusal(on: move.primary, "repmgrd (process")
                try move.type("repmgr", block: 0, on: move.primary)
                try move.type("repmgr", block: 1, on: move.primary)
                try move.expectRefusal(
                    on: move.primary, "repmgrd has a session in this Postgres, from 10.77.0.")
                for member in move.standbys { try move.type("repmgr", block: 1, on: member) }
                try move.adoptAll(keeping: ["mine"])
                let advice = try move.type("5. Afterwards", on: move.primary, mayFail: true)
                #expect(advice.contains("drop database repmgr; drop role repmgr"), "\(advice)")
                for statement in ["drop database repmgr", "drop role repmgr"] {
                    try move.ask(statement, on: move.primary)
                }
            }
            try herd.destroy()
        }
    }
}

/// An operator who types docs/operate/migrate.md on the machines of a herd.
private final class Move {
    let primary: Int
    let standbys: [Int]
    private let herd: Herd
    private let rival: any Rival
    private let page: ManualPage

    init(_ herd: Herd, from rival: any Rival) throws {
        (self.herd, self.rival, page) = (herd, rival, try ManualPage("docs/operate/migrate.md"))
        let primary = try rival.untilWhole()
        self.primary = primary
        standbys = herd.nodes.indices.filter { $0 != primary }
        try herd.bootstrap(from: herd.nodes[primary])
    }

    /// Paths are the laboratory's, and the laboratory stands in for systemd and `runuser`.
    @discardableResult
    func type(_ heading: String, block: Int = 0, on member: Int, mayFail: Bool = false) throws -> String {
        let (node, machine) = (herd.nodes[member], rival.machines.all[member])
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
                let outcome = try node.command(Array(words.dropFirst()), within: Arena.patience)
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
        let outcome = try herd.nodes[member].command("adopt", "--stop", data)
        try #require(outcome.status == 1 && (outcome.output + outcome.error).contains(words), "\(outcome)")
        #expect(try ask("select 1", on: member) == ["1"])
    }

    /// Asks the machine's own Postgres, whoever runs it.
    @discardableResult
    func ask(_ statement: String, on member: Int) throws -> [String] {
        let node = herd.nodes[member]
        let session = try Session(
            node.agentPID == nil ? rival.doors[member] : node.database, within: .seconds(20))
        return try session.run(statement, within: Arena.patience).compactMap { $0.first ?? nil }
    }

    func slots(_ member: Int) throws -> [String] {
        try ask(
            "select slot_name from pg_replication_slots where slot_name !~ '^matriarch_' order by 1",
            on: member)
    }

    /// Runs the move under pgbench and a writer, and then lets the primary's machine fail.
    func underLoad(_ move: () throws -> Void) throws {
        let node = herd.nodes[primary]
        try PgBench.prepare(node.entrance, scale: 1)
        try Writer.prepare(node.entrance)
        let load = try SteadyLoad(through: herd.entrances, perSecond: 20)
        defer { load.stop() }
        let trial = (
            writer: Writer(through: herd.entrances, every: Writer.beat * 5, staysAtStandbys: true),
            watch: SingleWriterWatch(at: herd.databaseDoors)
        )
        defer {
            trial.writer.stop()
            trial.watch.stop()
        }
        try trial.writer.start()
        try trial.watch.start()
        try herd.until("the writer writes", within: Arena.patience) { trial.writer.count > 20 }
        try move()
        try node.losePower()
        let failedOver = try herd.until(
            .primary(isNot: node.name), seenBy: herd.others(than: node), within: Arena.patience)
        let before = trial.writer.count
        try herd.until("writes go on", within: Arena.patience) { trial.writer.count > before + 20 }
        let door = try herd.node(failedOver.primary ?? "").database
        #expect(try trial.writer.lost(readingFrom: door).isEmpty)
        #expect(try SteadyLoad.booksBalance(at: door))
        #expect(trial.watch.violations == [])
    }

    /// Steps 3 and 4, and what the page promises of them.
    func adoptAll(keeping kept: [String]) throws {
        let files = try rival.machines.all.map { try inode($0.dataDirectory) }
        let slotsBefore = try slots(primary)
        try #require(slotsBefore.count == kept.count + standbys.count, "\(slotsBefore)")
        for member in herd.nodes.indices { try type("1. Prepare", on: member) }
        let said = try type("3. Adopt the primary", on: primary)
        #expect(!said.contains("WARNING: Patroni") && !said.contains("can't be seen"), "\(said)")
        try herd.until(.primary(is: herd.nodes[primary].name), within: Arena.patience)
        let streams = "select count(*) from pg_stat_replication where state = 'streaming'"
        try herd.until("the old standbys stream through the proxy", within: Arena.patience) {
            try ask(streams, on: primary) == ["2"]
        }
        #expect(try slots(primary) == slotsBefore)
        for (done, member) in standbys.enumerated() {
            #expect(try ask("select pg_is_in_recovery()", on: member) == ["t"])
            try type("4. Adopt each standby", on: member)
            try herd.until(.replica(herd.nodes[member].name), within: Arena.patience)
            try herd.until("the agent drops this standby's old slot, and no other", within: Arena.patience) {
                try slots(primary).count == slotsBefore.count - done - 1
            }
        }
        try herd.until(herd.bearsALoss, within: Arena.patience)
        #expect(try slots(primary) == kept)
        let events = try herd.nodes[primary].order("events").output
        #expect(events.contains("is dropped: its standby is a member now"), "\(events)")
        #expect(try herd.nodes.map { try inode($0.dataDirectory) } == files, "a member has copied its data")
        for member in herd.nodes.indices { try expectTidy(member) }
    }

    private func expectTidy(_ member: Int) throws {
        let data = herd.nodes[member].dataDirectory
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

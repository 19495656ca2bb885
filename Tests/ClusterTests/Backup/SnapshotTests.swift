import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Copies of a member's volume", .tags(.slow, .backups), .serialized, .requiresPostgres,
        .requiresCluster)
    struct SnapshotTests {
        @Test("Copies of a primary and of a standby under load become clusters beside their origin")
        func besideTheOrigin() throws {
            let story = try SnapshotStory(nodes: 2)
            defer { story.end() }
            try story.furnish()
            let first = try story.newCluster(spares: 0)
            let ofPrimary = try story.copy(story.primary, to: first.nodes[0], withState: false)
            try story.origin.until(story.origin.isWhole, within: Arena.timeout)
            let before = try story.origin.primary().view()

            try story.refuseWhatLeadsToTheOrigin(ofPrimary, on: first.nodes[0])
            let said = try first.nodes[0].order("adopt", ofPrimary.directory).output
            for words in [
                "from the copy: outside", "those slots: feed", "conf: work_mem", "stay in force",
            ] {
                #expect(said.contains(words), "\(said)")
            }
            try story.begin(first, with: ofPrimary)
            #expect(try first.nodes[0].order("access", "show").output.contains("clerk"))

            let second = try story.newCluster(spares: 1)
            let ofStandby = try story.copy(story.standby, to: second.nodes[0], withState: true)
            let again = try second.nodes[0].order("adopt", ofStandby.directory).output
            #expect(again.contains("was moved to \(second.nodes[0].stateDirectory)/origin-"), "\(again)")
            try story.begin(second, with: ofStandby)
            try second.spares[0].start()
            try second.until(.whole(["pg1", "pg2"]), within: Arena.timeout)
            try story.expectUndisturbed(since: before)
        }
    }

    @Suite(
        "Copies that are hard to adopt", .tags(.backupFaults), .serialized, .requiresPostgres,
        .requiresCluster)
    struct SnapshotFaultTests {
        @Test("A tablespace of the origin is never written to, also when the origin is stopped")
        func tablespaces() throws {
            let story = try SnapshotStory(nodes: 1)
            defer { story.end() }
            let space = story.origin.directory + "/shared/space"
            try story.origin.machine.makeDirectory(space)
            try story.run("checkpoint", "create tablespace far location '\(space)'")
            try story.run("create table far tablespace far as select 42 as number")
            let cluster = try story.newCluster(spares: 0)
            let node = cluster.nodes[0]
            func repoint(_ copy: SnapshotStory.Copy) throws {
                let oid = try #require(try Files.list(copy.directory + "/pg_tblspc").first)
                try Tool.run(["cp", "-aT", space, copy.directory + ".space"])
                try Tool.run(["ln", "-sfn", copy.directory + ".space", "\(copy.directory)/pg_tblspc/\(oid)"])
            }
            let early = try story.copy(story.primary, to: node, withState: false, as: "early")
            try story.expectRefusal(early, on: node, "points to files that the data directory")
            try repoint(early)
            try story.expectRefusal(early, on: node, "would replay a CREATE TABLESPACE in \(space)")

            try story.run("checkpoint")
            let late = try story.copy(story.primary, to: node, withState: false)
            try story.primary.stop()
            try story.expectRefusal(late, on: node, "points to files that the data directory")
            try repoint(late)
            try node.order("adopt", late.directory)
            try story.begin(cluster, with: late)
            #expect(try Session(node.entrance, within: .seconds(10)).value("select number from far") == "42")
        }

        @Test("A cluster is replaced on its own machine by a copy that was recovered by hand")
        func byHand() throws {
            let story = try SnapshotStory(nodes: 1)
            defer { story.end() }
            let node = story.primary
            let copy = try story.copy(node, to: node, withState: false)
            try node.stop()
            try story.origin.machine.write("hot_standby = off\n", to: copy.directory + "/matriarch.conf")
            try Files.removeDurably(copy.directory + "/postmaster.pid")
            let recover = ["sh", "-c", "\"$0\"/postgres --single -D \"$1\" postgres < /dev/null"]
            try Tool.run(story.origin.machine.asPostgres + recover + [node.postgresBin, copy.directory])
            try node.eraseData()
            for slot in ["state.a", "state.b"] { try Files.removeDurably("\(node.stateDirectory)/\(slot)") }
            let said = try node.order("adopt", copy.directory).output
            #expect(said.contains("if the original cluster still runs"), "\(said)")
            try story.begin(story.origin, with: copy)
        }

        @Test("An adoption that is killed again and again ends when it is repeated")
        func killed() throws {
            let story = try SnapshotStory(nodes: 2)
            defer { story.end() }
            try story.furnish()
            let cluster = try story.newCluster(spares: 0)
            let node = cluster.nodes[0]
            // A standby whose last checkpoint is on another timeline than the end of its WAL.
            try story.primary.order("switchover")
            try story.origin.until(.replica(story.primary.name), within: Arena.timeout)
            let copy = try story.copy(story.primary, to: node, withState: true)
            // In recovery, and when the control file and the WAL disagree.
            for (program, word) in [("postgres", "--single"), ("pg_resetwal", "-D")] {
                let bin = "\(node.directory)/bin-\(program)"
                try cluster.machine.makeDirectory(bin)
                try Tool.run(["cp", "-rsT", node.postgresBin + "/", bin])
                try Files.removeDurably("\(bin)/\(program)")
                let script = """
                    #!/bin/sh
                    [ "$1" = \(word) ] && exec kill -KILL $PPID
                    exec \(node.postgresBin)/\(program) "$@"

                    """
                try cluster.machine.write(script, to: "\(bin)/\(program)", mode: 0o700)
                try node.configure(["postgres_bin_directory": bin])
                #expect((try? node.command("adopt", copy.directory).status) != 0)
            }
            #expect(Files.exists(copy.directory + "/matriarch.renaming"))
            try node.configure(["postgres_bin_directory": node.postgresBin])
            let said = try node.order("adopt", copy.directory).output
            #expect(said.contains("those slots: feed") && said.contains("stay in force"), "\(said)")
            try story.begin(cluster, with: copy)
        }
    }
}

/// A cluster under load, and the clusters that are made of its copies, all on loopback addresses.
private final class SnapshotStory {
    struct Copy {
        var directory: String
        /// The writes that were acknowledged before the copy was taken.
        var writes: [Int64]
    }

    let origin: Cluster
    let primary: ClusterNode
    private let writer: Writer
    private let identifier: String?
    private var clusters: [Cluster] = []

    var standby: ClusterNode { origin.others(than: primary)[0] }
    /// The origin's `archive_command` writes its data directory here.
    private var archive: String { origin.directory + "/shared/archived" }

    init(nodes: Int) throws {
        origin = try Arena.makeCluster(nodes: nodes, placement: .loopback, lease: Arena.longLease)
        try origin.start()
        identifier = try origin.until(origin.isWhole, within: Arena.timeout).systemIdentifier
        primary = try origin.primary()
        writer = Writer(through: [primary.entrance])
        try Writer.prepare(primary.entrance)
        try writer.start()
    }

    func end() {
        writer.stop()
        for cluster in clusters + [origin] { #expect(throws: Never.self) { try cluster.destroy() } }
    }

    func run(_ statements: String...) throws {
        let session = try Session(try origin.primary().entrance, within: .seconds(30))
        for statement in statements { try session.run(statement, within: Arena.timeout) }
    }

    /// Gives the origin all that a copy could disturb, or lose without a word.
    func furnish() throws {
        let rules = origin.directory + "/shared/rules"
        try origin.machine.write("host all postgres,clerk all scram-sha-256\n", to: rules)
        try primary.order("access", "set", "--yes", rules)
        try primary.order("config", "set", "work_mem=7MB", "archive_command=pwd >> \(archive)")
        try run(
            "create role clerk login password 'secret'",
            "alter system set archive_command = 'pwd >> \(archive)'", "select pg_reload_conf()",
            "select pg_create_physical_replication_slot('outside')",
            "create subscription feed connection 'host=\(origin.directory)' publication news "
                + "with (connect = false)", "alter subscription feed enable", "select pg_switch_wal()")
        try origin.until("the origin archives, and its standby has the settings") {
            let settings = try Files.readText(standby.dataDirectory + "/matriarch_settings.conf")
            return Files.exists(archive) && settings.contains("work_mem")
        }
    }

    /// Its nodes have the names of the origin's, and passwords of their own.
    func newCluster(spares: Int) throws -> Cluster {
        let cluster = try Arena.makeCluster(nodes: 1, spares: spares, placement: .loopback)
        try cluster.nodes[0].configure(["replication_password_file": nil])
        clusters.append(cluster)
        return cluster
    }

    /// - Parameter withState: copies the whole volume to where the node's configuration expects it.
    func copy(_ member: ClusterNode, to node: ClusterNode, withState: Bool, as name: String = "copy") throws
        -> Copy
    {
        let count = writer.count
        try origin.until("the writer writes") { writer.count > count + 50 }
        let writes = writer.acknowledged.map(\.id)
        let end = try Session(try origin.primary().database, within: .seconds(30))
            .value("select pg_current_wal_flush_lsn()")
        let isThere = "select not pg_is_in_recovery() or pg_last_wal_receive_lsn() >= '\(end ?? "")'"
        try origin.until("\(member.name) has those writes") {
            try Session(member.database, within: .seconds(30)).value(isThere) == "t"
        }
        let directory = withState ? node.dataDirectory : "\(node.directory)/\(name)"
        defer { member.signalEverything(SIGCONT) }
        try member.haltEverything()
        try Tool.run(["cp", "-aT", member.dataDirectory, directory])
        if withState { try Tool.run(["cp", "-aT", member.stateDirectory, node.stateDirectory]) }
        return Copy(directory: directory, writes: writes)
    }

    func expectRefusal(_ copy: Copy, on node: ClusterNode, _ words: String) throws {
        let outcome = try node.command("adopt", copy.directory)
        try #require(outcome.status == 1 && outcome.error.contains(words), "\(outcome)")
        #expect(Files.exists(copy.directory + "/postmaster.pid"), "a refusal changes nothing")
    }

    func refuseWhatLeadsToTheOrigin(_ copy: Copy, on node: ClusterNode) throws {
        let own = try Files.readText(node.configurationPath)
        let wrong = [
            ["peers": standby.address, "bootstrap_expect": "1"]: "Remove `peers` on this node",
            ["cluster_secret_file": origin.directory + "/shared/cluster.secret"]: "matriarch secret create",
            ["state_directory": primary.stateDirectory]: "a running agent uses state_directory",
        ]
        for (settings, remedy) in wrong {
            try node.configure(settings)
            try expectRefusal(copy, on: node, remedy)
            try origin.machine.write(own, to: node.configurationPath)
        }
        try origin.machine.write("", to: copy.directory + ".rewinding")
        try expectRefusal(copy, on: node, "while the member was being cloned, being rewound")
        try Files.removeDurably(copy.directory + ".rewinding")

        let wal = copy.directory + "/pg_wal"
        try Files.move(wal, to: wal + ".own")
        try expectRefusal(copy, on: node, "pg_wal is missing or empty")
        try Tool.run(["ln", "-s", primary.dataDirectory + "/pg_wal", wal])
        try expectRefusal(copy, on: node, "pg_wal points to files that the data directory")
        try Files.removeDurably(wal)
        try Files.move(wal + ".own", to: wal)
    }

    /// Starts the new cluster, and checks what it holds.
    func begin(_ cluster: Cluster, with copy: Copy) throws {
        try cluster.start()
        let view = try cluster.until(cluster.isWhole, within: Arena.timeout)
        #expect(view.systemIdentifier != nil && view.systemIdentifier != identifier)
        let session = try Session(cluster.nodes[0].entrance, within: .seconds(30))
        let found = try session.run("select id from \(Writer.table)").compactMap { Int64($0[0] ?? "") }
        #expect(Set(copy.writes).subtracting(found).isEmpty, "acknowledged writes are missing")
        try session.run("select pg_switch_wal()")
        try cluster.until("the new cluster has done with a segment") {
            try session.value("select last_archived_wal ~ '^[0-9A-F]{24}$' from pg_stat_archiver") == "t"
        }
        guard Files.exists(archive) else { return }
        let expected = [
            "show archive_command": "true", "show work_mem": "7MB", "show primary_conninfo": "",
            "select subenabled or subslotname is not null from pg_subscription": "f",
            "select count(*) from pg_replication_slots where slot_name = 'outside'": "0",
        ]
        for (question, answer) in expected { #expect(try session.value(question) == answer, "\(question)") }
        var clerk = cluster.nodes[0].entrance
        (clerk.user, clerk.password) = ("clerk", "secret")
        #expect(try Session(clerk, within: .seconds(30)).value("select current_user") == "clerk")
    }

    func expectUndisturbed(since before: ClusterView) throws {
        let count = writer.count
        try origin.until("the origin takes writes") { writer.count > count + 20 }
        let after = try origin.until(origin.isWhole, within: Arena.timeout)
        #expect(after.primary == before.primary && after.timeline == before.timeline)
        #expect(after.members.map(\.address) == before.members.map(\.address))
        let archivers = Set(try Files.readText(archive).split(separator: "\n").map(String.init))
        #expect(archivers.isSubset(of: origin.nodes.map(\.dataDirectory)), "\(archivers)")
        for node in clusters.flatMap({ $0.nodes + $0.spares }) {
            let address = try Regex(node.address.replacing(".", with: "[.]") + "(?![0-9])")
            #expect(origin.nodes.allSatisfy { !$0.log().contains(address) })
        }
    }
}

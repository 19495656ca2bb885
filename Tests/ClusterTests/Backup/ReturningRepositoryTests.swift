import Lab
import Platform
import TestSupport
import Testing

// The deadlines of these tests are before the next periodic read of the catalog. The tests do not run
// `backup list`, because that command would also request a read.
extension RealPostgres {
    @Suite(
        "A repository that returns after an outage", .tags(.backupFaults), .serialized, .requiresRoot,
        .requiresPostgres, .requiresCluster)
    struct ReturningRepositoryTests {
        @Test("Missed WAL is copied even if the repository returns during a read of its catalog")
        func duringCatalogRead() throws {
            try TwoRepositories.run { both in
                func outage() throws -> String {
                    let missed = try both.missSegmentInFirst()
                    try both.setAvailable(both.first, true)
                    try both.cluster.until("WAL goes to both repositories again", within: Arena.timeout) {
                        try both.firstHas(try both.archiveSegment())
                    }
                    return missed
                }
                // The end of the first outage starts a read, which outlasts the second outage.
                let (pause, paused) = (both.stage.shared + "/pause", both.stage.shared + "/paused")
                try both.cluster.machine.write("", to: pause)
                let early = try outage()
                try both.cluster.until("the catalog is being read") { Files.exists(paused) }
                let late = try outage()
                try #require(try !both.firstHas(early) && !both.firstHas(late))
                try Files.removeDurably(pause)
                for segment in [early, late] { try both.untilFirstHas(segment) }
            }
        }

        @Test("If the outages alternate, the gap raises an alarm, and is filled when both have returned")
        func alternatingOutages() throws {
            try TwoRepositories.run { both in
                let missed = try both.missSegmentInFirst()
                try both.setAvailable(both.second, false)
                try both.setAvailable(both.first, true)
                try both.archiveSegment()
                try both.cluster.untilProblems("archive-gap", count: 1)
                try both.setAvailable(both.second, true)
                try both.untilFirstHas(missed)
                try both.cluster.untilProblems("archive-gap", count: 0)
            }
        }

        @Test("A restore that neither repository can serve gives the reason for each")
        func refusedByBoth() throws {
            try TwoRepositories.run { both in
                try both.stage.expectRefusal(
                    ["--to-time", "2 days ago"], saying: "neither repository can be used. \(both.first): ")
                try both.stage.expectRefusal(["--to-time", "2 days ago"], saying: ". \(both.second): ")
            }
        }

        @Test("A restore warns if its target time lies between the end of a segment and its late arrival")
        func lateSegment() throws {
            try TwoRepositories.run { both in
                let missed = try both.missSegmentInFirst()
                try both.stage.sql("insert into orders values (2)")
                let target = try both.stage.now()
                try both.setAvailable(both.first, true)
                try both.untilFirstHas(missed)
                let flags = ["--to-time", target, "--repository", both.first]
                let outcome = try both.stage.withCopy(on: both.node, flags) { copy, _ in
                    let newest = try copy.value("select max(id) from orders")
                    #expect(newest == "1")
                }
                let warning = "warning: could not verify that the archive reaches the target"
                #expect((outcome.output + outcome.error).contains(warning), "\(outcome)")
            }
        }
    }
}

/// A cluster of one node with two backup repositories, each of which has a backup.
private struct TwoRepositories {
    let stage: RestoreStage
    var cluster: Cluster { stage.cluster }
    var node: ClusterNode { cluster.nodes[0] }
    var first: String { cluster.repository }
    var second: String { stage.shared + "/second" }

    static func run(_ body: (TwoRepositories) throws -> Void) throws {
        let both = TwoRepositories(stage: try RestoreStage(nodes: 1, prepare: installPausablePgBackRest))
        defer { _ = try? both.cluster.destroy() }
        try both.cluster.machine.makeDirectory(both.second)
        try both.cluster.configureBackups(
            Cluster.noSchedule + ["--second-repository", both.second, "--archive-timeout", "10min"])
        try both.stage.sql("create table orders (id int)")
        try both.node.order("backup", "create", within: .seconds(180))
        try body(both)
        try both.cluster.destroy()
    }

    /// Makes each read of the first repository's catalog wait while the file `shared/pause` exists. A read
    /// that waits creates the file `shared/paused`.
    private static func installPausablePgBackRest(in cluster: Cluster) throws {
        let (shared, program) = (cluster.directory + "/shared", cluster.directory + "/pgbackrest")
        let script = """
            #!/bin/sh
            case "$*" in *pgbackrest-catalog-first/*)
                while test -e \(shared)/pause; do touch \(shared)/paused; sleep 0.1; done
            esac
            exec \(cluster.machine.pgBackRest) "$@"

            """
        try cluster.machine.write(script, to: program, mode: 0o755)
        try cluster.nodes[0].configure(["pgbackrest_program": program])
    }

    func setAvailable(_ repository: String, _ isAvailable: Bool) throws {
        try Tool.run(["chmod", isAvailable ? "750" : "0", repository])
    }

    /// Commits a row, and returns the name of its WAL segment once that segment is archived.
    @discardableResult
    func archiveSegment() throws -> String {
        try stage.sql("insert into orders values (1)")
        return try cluster.archiveAll(on: node)
    }

    /// Makes the first repository unavailable, and returns the name of a segment that it has missed.
    func missSegmentInFirst() throws -> String {
        try setAvailable(first, false)
        return try archiveSegment()
    }

    func firstHas(_ segment: String) throws -> Bool {
        try !stage.stored(in: "archive", segment + "-*").isEmpty
    }

    func untilFirstHas(_ segment: String) throws {
        try cluster.until("the first repository has \(segment)", within: Arena.timeout) {
            try firstHas(segment)
        }
    }
}

import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "A repository that returns after an outage", .tags(.backupFaults), .serialized, .requiresRoot,
        .requiresPostgres, .requiresCluster)
    struct ReturningRepositoryTests {
        @Test("Missed WAL is copied promptly even if the repository returns during a read of its catalog")
        func duringCatalogRead() throws {
            let stage = try RestoreStage(nodes: 1, prepare: Self.installPausablePgBackRest)
            let (cluster, node) = (stage.cluster, stage.cluster.nodes[0])
            defer { _ = try? cluster.destroy() }
            try cluster.machine.makeDirectory(stage.shared + "/second")
            try cluster.configureBackups(
                Cluster.noSchedule + ["--second-repository", stage.shared + "/second"])
            try stage.sql("create table orders (id int)")
            try node.order("backup", "create", within: .seconds(180))

            func archiveSegment() throws -> String {
                try stage.sql("insert into orders values (1)")
                return try cluster.archiveAll(on: node)
            }
            func isInFirstRepository(_ segment: String) throws -> Bool {
                try !stage.stored(in: "archive", segment + "-*").isEmpty
            }
            /// Returns the segment that the first repository has missed.
            func outage() throws -> String {
                try Tool.run(["chmod", "0", cluster.repository])
                let missed = try archiveSegment()
                try Tool.run(["chmod", "750", cluster.repository])
                try cluster.until("WAL goes to both repositories again", within: Arena.timeout) {
                    try isInFirstRepository(try archiveSegment())
                }
                return missed
            }

            // The end of the first outage starts a read of the catalog, which outlasts the second outage.
            try cluster.machine.write("", to: stage.shared + "/pause")
            let first = try outage()
            try cluster.until("the catalog is being read") { Files.exists(stage.shared + "/paused") }
            let second = try outage()
            try #require(try !isInFirstRepository(first) && !isInFirstRepository(second))
            try Files.removeDurably(stage.shared + "/pause")

            // The deadline is before the next periodic read. The test does not run `backup list`, because
            // that command would also request a read.
            try cluster.until("the first repository has the missed WAL", within: Arena.timeout) {
                try isInFirstRepository(first) && isInFirstRepository(second)
            }
            try cluster.destroy()
        }

        /// Makes each read of the first repository's catalog wait while the file `shared/pause` exists. A
        /// read that waits creates the file `shared/paused`.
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
    }
}

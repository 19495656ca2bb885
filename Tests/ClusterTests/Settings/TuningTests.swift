import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Settings that fit the machine", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct TuningTests {
        private func shown(_ name: String, on node: ClusterNode) -> String? {
            try? Session(node.database, within: .seconds(2)).value("show \(name)")
        }

        @Test("Each member follows its own machine, also when that shrinks, and the operator's values win")
        func sizes() throws {
            let cluster = try Arena.makeCluster()
            for (node, memory) in zip(cluster.nodes, ["2GB", "256MB", "1GB"]) {
                try node.configure(["tuning_memory": memory])
            }
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
                #expect(cluster.nodes.map { shown("shared_buffers", on: $0) } == ["512MB", "32MB", "256MB"])
                #expect(Set(cluster.nodes.map { shown("max_worker_processes", on: $0) }) == ["32"])
                let primary = try cluster.primary()
                let resized = cluster.others(than: primary)[1]

                // An agent that restarts beside its Postgres sees the new size at once.
                try resized.configure(["tuning_memory": "384MB"])
                try resized.kill(.agent)
                try resized.start()
                try cluster.until("status says what waits for a restart") {
                    try primary.order("status").output
                        .contains("\(resized.name): restart pending for shared_buffers")
                }
                let waiting = try resized.order("config", "show").output
                #expect(
                    waiting.contains(#/shared_buffers +48MB \(\d+MB until a restart\) +tuning/#), "\(waiting)"
                )
                try primary.order("restart", resized.name)
                #expect(shown("shared_buffers", on: resized) == "48MB")

                try primary.order("config", "set", "work_mem=7MB")
                try Session(primary.database, within: .seconds(5)).run(
                    "alter system set max_wal_size = '2GB'")
                try cluster.until("the cluster's value wins") { shown("work_mem", on: resized) == "7MB" }
                let origins = try primary.order("config", "show").output
                #expect(origins.contains(#/\nwork_mem +7MB +cluster/#), "\(origins)")
                #expect(origins.contains(#/max_wal_size +2GB +ALTER SYSTEM/#), "\(origins)")

                try primary.order("config", "set", "tuning=off")
                try cluster.until("Postgres' defaults are back") {
                    shown("maintenance_work_mem", on: resized) == "64MB"
                }
                let defaults = try resized.order("config", "show").output
                #expect(defaults.contains(#/maintenance_work_mem +64MB +default/#), "\(defaults)")
                try trial.expectNothingLost()
            }
        }
    }
}

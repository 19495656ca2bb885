import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Settings of the whole cluster", .requiresCluster) struct SettingsTests {
        @Test("A setting reaches every member; what one would refuse changes nothing", .tags(.slow))
        func postgres() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let other = cluster.others(than: primary)[0]
                defer { _ = try? other.command("config", "reset", "work_mem", "max_connections") }
                for (word, said) in [
                    ("work_mem=much", "invalid value for parameter \"work_mem\""),
                    ("wrok_mem=64MB", "unrecognized configuration parameter"),
                    ("shared_preload_libraries=nothere", "the library nothere is not installed here"),
                    ("port=1", "matriarchd manages this setting"),
                ] {
                    let refused = try other.command("config", "set", "log_checkpoints=off", word)
                    #expect(refused.status == 1 && refused.error.contains(said), "\(refused.error)")
                }
                #expect(try !other.command("config", "show").output.contains("log_checkpoints"))
                #expect(try other.command("config", "set", "lease_duration=5").status == 1)
                #expect(try other.command("config", "reset", "wrok_mem").status == 1)

                let done = try other.command("config", "set", "work_mem=7MB", "max_connections=130")
                #expect(done.status == 0, "\(done.error)")
                #expect(done.output.contains("max_connections: the new value takes effect only after"))
                try cluster.until("every member has it") {
                    try cluster.nodes.allSatisfy { try value("work_mem", on: $0) == "7MB" }
                }
                try cluster.until("the rest waits for a restart") {
                    try primary.view().members.allSatisfy { $0.pendingRestart }
                }
                let rolled = try other.command(["restart", "--rolling"], within: .seconds(180))
                #expect(rolled.status == 0, "\(rolled.error)")
                for node in cluster.nodes { #expect(try value("max_connections", on: node) == "130") }
                let shown = try other.command("config", "show", "--json").output
                #expect(shown.contains(#""max_connections":"130""#), "\(shown)")

                let reset = try other.command("config", "reset", "work_mem", "max_connections")
                #expect(reset.status == 0, "\(reset.error)")
                try cluster.until("each has its own again") {
                    try cluster.nodes.allSatisfy { try value("work_mem", on: $0) == "4MB" }
                }
                try trial.expectNothingLost()
            }
        }

        @Test("The lease and what a failover may lose change under load, and rule the next failover")
        func promises() throws {
            try Arena.trial(.off) { cluster, trial in
                let primary = try cluster.primary()
                let others = cluster.others(than: primary)
                defer { _ = try? others[0].command("config", "set", "lease_duration=2s") }
                defer { _ = try? others[0].command("config", "set", "synchronous_mode=off") }
                let shorter = try others[0].command("config", "set", "lease_duration=1s")
                #expect(shorter.status == 0, "\(shorter.error)")
                let shown = try others[1].command("config", "show").output
                #expect(shown.contains("lease_duration") && shown.contains(" 1s"), "\(shown)")
                let safer = try others[0].command("config", "set", "synchronous_mode=quorum")
                #expect(safer.status == 0, "\(safer.error)")
                try cluster.until(.counted(2), within: Arena.timeout)
                try trial.writesGoOn()
                let since = trial.writer.count
                try primary.losePower()
                try cluster.until(.primary(isNot: primary.name), within: Arena.timeout)
                try trial.writesGoOn()
                #expect(trial.writer.count > since)
                try primary.returnPower()
                try cluster.until(.replica(primary.name), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        private func value(_ name: String, on node: ClusterNode) throws -> String? {
            try node.value("show \(name)")
        }
    }
}

import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "A switchover waits for what passes", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct SwitchoverWaitTests {
        /// Without its runtime directory the node waits as after a boot.
        private func reboot(_ node: ClusterNode) throws {
            try node.losePower()
            try node.returnPower()
        }

        private func expectSwitchover(_ words: String..., on node: ClusterNode) throws -> String {
            let outcome = try node.command(words, within: Arena.timeout)
            try #require(outcome.status == 0, "\(outcome.output)\(outcome.error)")
            return outcome.output
        }

        @Test("To a member that has just started, by command and by signal")
        func justStarted() throws {
            try Arena.trial { cluster, trial in
                let old = try cluster.primary()
                let target = cluster.others(than: old)[0]
                let refusals = { try old.command("events").output.split(separator: "not carried out").count }
                let before = try refusals()
                try target.stop()
                try target.start()
                let told = try expectSwitchover("switchover", "--to", target.name, on: old)
                #expect(told.contains("INFO: waiting up to") && told.contains("Failover complete\n"))
                #expect(try cluster.primary().name == target.name)

                try reboot(old)
                try cluster.until("its agent answers") { (try? old.view()) != nil }
                try old.signalAgent(SIGUSR1)
                try cluster.until(.primary(is: old.name), within: Arena.timeout)
                #expect(try refusals() == before)
                try trial.expectNothingLost()
            }
        }

        @Test("Without a target, on a member that has just started", .tags(.slow))
        func askedThere() throws {
            try Arena.trial { cluster, _ in
                let old = try cluster.primary()
                let asked = cluster.others(than: old)[0]
                try reboot(asked)
                try cluster.until("its agent answers") { try asked.command("status").status == 0 }
                _ = try expectSwitchover("switchover", on: asked)
                #expect(try cluster.primary().name != old.name)
            }
        }

        /// The lease is shorter than the agent's wait for the lost primary's warnings.
        @Test("A command that a failover overtakes does not switch over again", .tags(.slow))
        func overtaken() throws {
            let options = Cluster.Options(settings: ["lease_duration": "1s"])
            let cluster = try Cluster(options, programs: Programs(directory: BuiltPrograms.directory))
            try Arena.trial(on: cluster, once: cluster.bearsALoss) { cluster, _ in
                let lost = try cluster.primary()
                let asked = cluster.others(than: lost)[1]
                try Arena.untilPromisesAreOver(cluster, lease: Arena.lease)
                try lost.losePower()
                _ = try expectSwitchover("failover", on: asked)
                #expect(!cluster.nodes.contains { $0.log().contains("switching over") })
            }
        }

        @Test("Just after WAL switches")
        func afterWALSwitch() throws {
            try Arena.trial { cluster, trial in
                for _ in 1...2 {
                    let old = try cluster.primary()
                    let target = cluster.others(than: old)[0]
                    let session = try Session(old.database, within: .seconds(5))
                    // The agent's next look at its standby comes after the primary's.
                    try target.signalAgent(SIGSTOP)
                    for _ in 1...3 {
                        try session.run("select pg_logical_emit_message(true, 'test', ''), pg_switch_wal()")
                    }
                    try cluster.until("the target looks behind") {
                        try old.command("switchover", "--to", target.name, "--dry-run").status != 0
                    }
                    try target.signalAgent(SIGCONT)
                    _ = try expectSwitchover("switchover", "--to", target.name, on: old)
                    try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                }
                try trial.expectNothingLost()
            }
        }

        @Test("A lost member is refused; --dry-run and --no-wait answer without waiting", .tags(.slow))
        func refused() throws {
            try Arena.trial { cluster, _ in
                let primary = try cluster.primary()
                let lost = cluster.others(than: primary)[0]
                try lost.losePower()
                try cluster.until("it is missed") {
                    try primary.command("switchover", "--to", lost.name, "--dry-run").status == 1
                }
                let outcome = try primary.command("switchover", "--to", lost.name)
                #expect(outcome.status == 1 && outcome.error.contains("is not reachable"))
                try lost.returnPower()
                try cluster.until("it waits after its boot") {
                    try primary.command("switchover", "--to", lost.name, "--dry-run").status == 75
                }
                let early = try primary.command("switchover", "--to", lost.name, "--no-wait")
                #expect(!early.output.contains("waiting"), "\(early.output)")
            }
        }
    }
}

import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("A switchover waits for what passes", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct SwitchoverWaitTests {
        /// Without its runtime directory the node waits as after a boot.
        private func reboot(_ node: HerdNode) throws {
            try node.losePower()
            try node.returnPower()
        }

        private func expectSwitchover(_ words: String..., on node: HerdNode) throws -> String {
            let outcome = try node.command(words, within: Arena.patience)
            try #require(outcome.status == 0, "\(outcome.output)\(outcome.error)")
            return outcome.output
        }

        @Test("To a member that has just started, by command and by signal")
        func justStarted() throws {
            try Arena.trial { herd, trial in
                let old = try herd.primary()
                let target = herd.others(than: old)[0]
                let refusals = { try old.command("events").output.split(separator: "not carried out").count }
                let before = try refusals()
                try target.stop()
                try target.start()
                let told = try expectSwitchover("switchover", "--to", target.name, on: old)
                #expect(told.contains("INFO: waiting up to") && told.hasSuffix("Failover complete\n"))
                #expect(try herd.primary().name == target.name)

                try reboot(old)
                try herd.until("its agent answers") { (try? old.view()) != nil }
                try old.signalAgent(SIGUSR1)
                try herd.until(.primary(is: old.name), within: Arena.patience)
                #expect(try refusals() == before)
                try trial.expectNothingLost()
            }
        }

        @Test("Without a target, on a member that has just started")
        func askedThere() throws {
            try Arena.trial { herd, _ in
                let old = try herd.primary()
                let asked = herd.others(than: old)[0]
                try reboot(asked)
                try herd.until("its agent answers") { try asked.command("status").status == 0 }
                _ = try expectSwitchover("switchover", on: asked)
                #expect(try herd.primary().name != old.name)
            }
        }

        @Test("Just after WAL switches")
        func afterWALSwitch() throws {
            try Arena.trial { herd, trial in
                for _ in 1...2 {
                    let old = try herd.primary()
                    let target = herd.others(than: old)[0]
                    let session = try Session(old.database, within: .seconds(5))
                    // The agent's next look at its standby comes after the primary's.
                    try target.signalAgent(SIGSTOP)
                    for _ in 1...3 {
                        try session.run("select pg_logical_emit_message(true, 'test', ''), pg_switch_wal()")
                    }
                    try herd.until("the target looks behind") {
                        try old.command("switchover", "--to", target.name, "--dry-run").status != 0
                    }
                    try target.signalAgent(SIGCONT)
                    _ = try expectSwitchover("switchover", "--to", target.name, on: old)
                    try herd.until(herd.bearsALoss, within: Arena.patience)
                }
                try trial.expectNothingLost()
            }
        }

        @Test("A lost member is refused; --dry-run and --no-wait answer without waiting")
        func refused() throws {
            try Arena.trial { herd, _ in
                let primary = try herd.primary()
                let lost = herd.others(than: primary)[0]
                try lost.losePower()
                try herd.until("it is missed") {
                    try primary.command("switchover", "--to", lost.name, "--dry-run").status == 1
                }
                let outcome = try primary.command("switchover", "--to", lost.name)
                #expect(outcome.status == 1 && outcome.error.contains("is not reachable"))
                try lost.returnPower()
                try herd.until("it waits after its boot") {
                    try primary.command("switchover", "--to", lost.name, "--dry-run").status == 75
                }
                let early = try primary.command("switchover", "--to", lost.name, "--no-wait")
                #expect(!early.output.contains("waiting"), "\(early.output)")
            }
        }
    }
}

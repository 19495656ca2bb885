import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("What is put back", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct RollbackTests {
        private static let slots = ["state.a", "state.b"]

        /// Keeps owner and mode.
        private func copy(_ names: [String], from: String, to: String) throws {
            let words = ["-p"] + names.map { "\(from)/\($0)" } + [to]
            let deadline = BootClock.now() + .seconds(10)
            let (exit, _, error) = try ChildProcess.run("/bin/cp", words, until: deadline)
            #expect(exit.isSuccess, "\(error)")
        }

        // row 28
        @Test("A standby's machine comes back with an older state file: it is let in as a new instance")
        func standby() throws {
            try Arena.trial(.off) { cluster, trial in
                let old = try cluster.primary()
                let (target, victim) = (cluster.others(than: old)[0], cluster.others(than: old)[1])
                let kept = try TemporaryDirectory("put-back")
                try copy(Self.slots, from: victim.stateDirectory, to: kept.path)
                // Something that everybody writes down.
                try old.order("switchover", "--to", target.name)
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try victim.losePower()
                try copy(Self.slots, from: kept.path, to: victim.stateDirectory)
                try victim.returnPower()
                try cluster.until("\(victim.name) starts over", within: Arena.timeout) {
                    victim.log().contains("starting over with an empty cluster state")
                }
                try cluster.until(.replica(victim.name), within: Arena.timeout)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }
    }
}

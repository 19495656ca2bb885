import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Disks that take nothing", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct FullDiskTests {
        @Test("A standby whose disks are full, then read-only, bears the primary's lease and calls a person")
        func troubledStandby() throws {
            try Arena.trial(.off) { cluster, trial in
                let primary = try cluster.primary()
                let (troubled, other) = (cluster.others(than: primary)[0], cluster.others(than: primary)[1])
                try troubled.stop()
                let disks = try [troubled.stateDirectory, troubled.runtimeDirectory].map {
                    try SmallDisk(at: $0, kilobytes: 256)
                }
                defer { disks.forEach { try? $0.remove() } }
                try troubled.start()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                let (term, clients) = (try primary.view().term, try Undisturbed(trial))

                // What is written in place has its room already.
                for disk in disks { try disk.fill() }
                try changeDocument(by: primary)
                try livesOnPromises(cluster, of: troubled, without: other)
                #expect(troubled.agentPID != nil, "\(troubled.logTail())")
                for disk in disks { try disk.makeRoom() }

                try troubled.makeStateReadOnly(true)
                try changeDocument(by: primary)
                try cluster.until("it calls a person") { troubled.log().contains("event=state-unwritten") }
                try cluster.until(
                    Condition("the primary's status says why") {
                        $0.member(troubled.name)?.reason?.contains("Permission denied") == true
                    }, seenBy: [primary], within: Arena.timeout)
                try livesOnPromises(cluster, of: troubled, without: other)
                try troubled.makeStateReadOnly(false)
                try cluster.until("it writes its state down again") {
                    troubled.log().contains("event=state-written")
                }
                #expect(try primary.view().term == term)
                try clients.expect()

                try troubled.stop()
                for disk in disks { try disk.remove() }
                try troubled.forgetDisks()
                // The state of before lies there again: it is found out as such, and nobody is harmed.
                try troubled.start()
                try cluster.until(.replica(troubled.name), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        /// With the other standby away, only what `member` promises keeps the lease going.
        private func livesOnPromises(
            _ cluster: Cluster, of member: ClusterNode, without other: ClusterNode
        ) throws {
            let primary = try cluster.primary()
            try other.cut(.everything)
            let alone = Moment.current
            try cluster.until("some leases have passed") { Moment.current - alone > Arena.lease * 3 }
            #expect(try primary.view().primary == primary.name)
            try other.heal()
            try cluster.until(.replica(other.name), seenBy: [primary], within: Arena.timeout)
        }

        /// Each change is to be written down by everybody.
        private func changeDocument(by primary: ClusterNode) throws {
            for command in [["pause", "--for", "1h"], ["resume"]] {
                let outcome = try primary.command(command)
                #expect(outcome.status == 0, "\(outcome.error)")
            }
        }
    }
}

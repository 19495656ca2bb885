import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Losses during a major upgrade", .tags(.upgrade), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct UpgradeLossTests {
        enum Loss { case agent, machine, allMachines }

        private func stage(of node: ClusterNode) -> String? {
            let lines = (try? Files.readText(node.dataDirectory + ".upgrade/stage"))?.split(separator: "\n")
            return lines?.dropFirst(2).first.map(String.init)
        }

        /// Looks more often than `until` does, because some steps are over within milliseconds.
        private func meet(_ moment: () -> Bool, _ command: BackgroundCommand) throws {
            while !moment() {
                try #require(!command.hasEnded, "the upgrade ended before the moment came")
                pause(.milliseconds(1))
            }
        }

        private func suffer(_ loss: Loss, at node: ClusterNode, in cluster: Cluster) throws {
            let lost = loss == .allMachines ? [node] + cluster.others(than: node) : [node]
            if loss == .agent { try node.kill(.agent) } else { try lost.losePower() }
            if loss == .machine {
                try cluster.until(
                    Condition("it is missed") { $0.member(node.name)?.reachable == false },
                    seenBy: cluster.others(than: node))
            }
            for each in lost { loss == .agent ? try each.start() : try each.returnPower() }
        }

        /// - Returns: the phase in which the upgrade came to rest.
        private func upgrade(
            _ cluster: Cluster, _ trial: Trial, losing loss: Loss, ofPrimary: Bool,
            when moment: (ClusterNode) -> Bool
        ) throws -> String? {
            try cluster.until(.counted(2), within: Arena.timeout)
            let primary = try cluster.primary()
            let node = ofPrimary ? primary : cluster.others(than: primary)[0]
            let command = try BackgroundCommand(NewPostgres.upgrade, on: cluster.others(than: node)[0])
            try meet({ moment(node) }, command)
            try suffer(loss, at: node, in: cluster)
            try cluster.until("the command ends", within: .seconds(240)) { command.hasEnded }
            let rests = Condition("the upgrade rests") {
                $0.writable && ["abandoned", "switched"].contains($0.upgrade?.phase)
            }
            try cluster.until(rests, within: Arena.timeout)
            try trial.writesGoOn(through: cluster.entrances)
            try trial.expectNothingLost()
            return try cluster.primary().view().upgrade?.phase
        }

        @Test("Before the switch the old version goes on, and the upgrade can be begun again")
        func beforeTheSwitch() throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let moments: [(Loss, (ClusterNode) -> Bool)] = [
                    (.agent, { stage(of: $0) == "begun" }),
                    (.machine, { (try? $0.view())?.upgrade?.phase == "stopping" }),
                    (
                        .agent,
                        {
                            stage(of: $0) == "converting"
                                && Files.exists($0.dataDirectory + "/postmaster.pid")
                        }
                    ),
                    (.allMachines, { Files.exists($0.dataDirectory + "/global/pg_control.old") }),
                    (.machine, { stage(of: $0) == "converted" }),
                ]
                for (loss, moment) in moments {
                    let phase = try upgrade(cluster, trial, losing: loss, ofPrimary: true, when: moment)
                    #expect(phase == "abandoned")
                    try cluster.expectSound(on: ChosenPostgres.major)
                }
                try cluster.primary().upgrade()
                try cluster.primary().order("upgrade", "finish", "--yes")
                try cluster.expectSound(on: NewPostgres.major)
                try trial.expectNothingLost()
            }
        }

        @Test(
            "A member that is lost while it relinks or installs ends on the cluster's version",
            arguments: [(true, "installing"), (false, "installing"), (false, "begun")])
        func aroundTheSwitch(ofPrimary: Bool, step: String) throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let phase = try upgrade(cluster, trial, losing: .machine, ofPrimary: ofPrimary) {
                    [step, "installed"].contains(stage(of: $0))
                }
                #expect(phase == "switched" || step == "begun")
                if phase == "switched" { try cluster.primary().order("upgrade", "finish", "--yes") }
                try cluster.expectSound(on: phase == "switched" ? NewPostgres.major : ChosenPostgres.major)
                try trial.expectNothingLost()
            }
        }

        @Test("A rollback and a finish outlast the loss of all machines", arguments: ["rollback", "finish"])
        func afterTheSwitch(word: String) throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let (primary, before) = (try cluster.primary(), Moment.current)
                try primary.upgrade()
                let reserve = try cluster.reserve()
                let command = try BackgroundCommand(["upgrade", word, "--yes"], on: reserve)
                try meet({ (try? reserve.view())?.upgrade?.phase ?? "switched" != "switched" }, command)
                try suffer(.allMachines, at: reserve, in: cluster)
                try cluster.until("the command ends", within: .seconds(240)) { command.hasEnded }
                try cluster.expectSound(on: word == "finish" ? NewPostgres.major : ChosenPostgres.major)
                let lost = try trial.writer.lost(readingFrom: try cluster.primary().entrance)
                #expect(lost.allSatisfy { word == "rollback" && $0.at > before })
            }
        }
    }
}

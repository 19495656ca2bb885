import FoundationEssentials
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Members", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct MemberTests {
        @Test(
            "A member is removed with its slot, is refused when it comes back, and joins again without state")
        func removed() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let gone = cluster.others(than: primary)[0]
                for (words, code, said) in [
                    (["member", "remove", "--yes", primary.name], 1, "switchover"),
                    (["member", "remove", "--yes", "nobody"], 1, "not a member"),
                    (["member", "remove", "--yes"], 64, "NODE is missing"),
                ] {
                    let refused = try gone.command(words)
                    #expect(refused.status == code && refused.error.contains(said), "\(refused.error)")
                }
                let outcome = try gone.command("member", "remove", "--yes", gone.name)
                #expect(outcome.status == 0, "\(outcome.error)")
                try cluster.until("its Postgres is stopped") { try gone.postmasterIsGone() }
                try cluster.until("its slot is dropped") { try slots(on: primary, of: gone) == 0 }
                try gone.stop()
                try gone.start()
                try cluster.until("it says that it was removed") {
                    gone.log().contains("\(gone.name) was removed from this cluster")
                }
                #expect(try primary.view().member(gone.name) == nil)
                try gone.stop()
                for slot in ["state.a", "state.b"] {
                    try FileManager.default.removeItem(atPath: gone.stateDirectory + "/" + slot)
                }
                let marked = try Marked(gone)
                try gone.start()
                try cluster.until(.replica(gone.name), within: Arena.timeout)
                #expect(marked.isSameCopy, "what it had was part of the history")
                #expect(try slots(on: primary, of: gone) == 1)
                try trial.expectNothingLost()
            }
        }

        private func slots(on primary: ClusterNode, of node: ClusterNode) throws -> Int {
            let session = try Session(primary.database, within: .seconds(10))
            let rows = try session.run("select slot_name from pg_replication_slots")
            return rows.count { $0.first??.hasPrefix("matriarch_\(node.name)_") == true }
        }

        @Test("A replica is cloned on demand, from the standby that is offered; the primary is refused")
        func reinit() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let member = cluster.others(than: primary)[0]
                let offered = cluster.others(than: primary)[1]
                try offered.configure(["tags": "clonefrom"])
                try offered.stop()
                try offered.start()
                defer { try? offered.configure(["tags": nil]) }
                try cluster.until("\(member.name) knows of the offer") {
                    try member.view().member(offered.name)?.tags == ["clonefrom"]
                }
                try cluster.until(.replica(offered.name), within: Arena.timeout)
                let refused = try member.command("reinit", primary.name)
                #expect(refused.status == 1 && refused.error.contains("is the primary"), "\(refused.error)")
                let marked = try Marked(member)
                let told = Story(member)
                let outcome = try primary.command("reinit", member.name)
                #expect(outcome.status == 0, "\(outcome.error)")
                #expect(!marked.isSameCopy)
                #expect(told.since.contains("being cloned from \(offered.name)"), "\(told.since)")
                #expect(!told.since.contains("being cloned from \(primary.name)"), "\(told.since)")
                try trial.expectNothingLost()
            }
        }

        @Test("A rolling restart puts into force what waits for one, on every member, and loses nothing")
        func rolling() throws {
            try Arena.trial { cluster, trial in
                for node in cluster.nodes {
                    let session = try Session(node.database, within: .seconds(10))
                    _ = try session.run("alter system set bgwriter_lru_maxpages = 100")
                    _ = try session.run("alter system set shared_buffers = '24MB'")
                    _ = try session.run("select pg_reload_conf()")
                }
                let before = try cluster.primary()
                try cluster.until("the status shows what waits for a restart") {
                    try before.view().members.allSatisfy(\.pendingRestart)
                }
                let told = try before.command("status").output
                #expect(told.contains("\(before.name): restart pending for shared_buffers"), "\(told)")
                let outcome = try before.command(["restart", "--rolling"], within: .seconds(180))
                #expect(outcome.status == 0, "\(outcome.error)")
                try cluster.until("nothing waits for a restart any more") {
                    try before.view().members.allSatisfy { !$0.pendingRestart }
                }
                for node in cluster.nodes {
                    let session = try Session(node.database, within: .seconds(10))
                    let rows = try session.run("select name from pg_settings where pending_restart")
                    #expect(rows.isEmpty, "\(node.name): \(rows)")
                    #expect(try session.run("show shared_buffers") == [["24MB"]])
                }
                #expect(try cluster.primary().name != before.name)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        @Test("A primary is restarted where it is; replicas that have less than it has now start again, too")
        func restart() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let term = try primary.view().term
                let others = cluster.others(than: primary)
                let session = try Session(primary.database, within: .seconds(10))
                let raised = try #require(Int(try session.value("show max_connections") ?? "")) + 20
                _ = try session.run("alter system set max_connections = \(raised)")
                defer {
                    let session = try? Session(primary.database, within: .seconds(10))
                    _ = try? session?.run("alter system reset max_connections")
                    _ = try? session?.run("select pg_reload_conf()")
                }
                let outcome = try others[0].command("restart", primary.name)
                #expect(outcome.status == 0, "\(outcome.error)")
                #expect(try primary.view().term == term)
                #expect(try cluster.primary().name == primary.name)
                try trial.writesGoOn()
                try cluster.until("the replicas have what the log asks for") {
                    others.allSatisfy { node in
                        let session = try? Session(node.database, within: .seconds(10))
                        return (try? session?.value("show max_connections")) == String(raised)
                    }
                }
                try cluster.until(cluster.isSettled, within: Arena.timeout)
                #expect(others[0].log().contains("take over in a failover: max_connections"))
                try trial.expectNothingLost()
            }
        }

        // row 72
        @Test("While paused a dead primary is replaced by nobody; resumed, by another")
        func pause() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let others = cluster.others(than: primary)
                for length in ["soon", "106751d"] {
                    #expect(try others[0].command("pause", "--for", length).status == 64)
                    #expect(try others[0].command("events", "--since", length).status == 64)
                }
                let paused = try others[0].command("pause")
                #expect(paused.status == 0, "\(paused.error)")
                #expect(try others[0].command("status").output.contains("PAUSED"))
                let refused = try others[0].command("switchover", "--to", others[0].name)
                #expect(refused.status == 1 && refused.error.contains("matriarch resume"))
                try primary.losePower()
                let end = Moment.current + Arena.lease * 4
                try cluster.until("four leases are over") {
                    for other in others {
                        let view = try other.view()
                        #expect(!view.writable || view.primary == primary.name)
                    }
                    return Moment.current > end
                }
                let resumed = try others[0].command("resume")
                #expect(resumed.status == 0, "\(resumed.error)")
                try cluster.until(.primary(isNot: primary.name), seenBy: others, within: Arena.timeout)
                try primary.returnPower()
                try cluster.until(.replica(primary.name), within: Arena.timeout)
            }
        }

        @Test("A vote is taken; a member without one is lent one to become primary, and gets it for good")
        func votes() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let member = cluster.others(than: primary)[1]
                try cluster.until("three vote") { try primary.view().members.filter(\.voter).count == 3 }
                let taken = try member.command("member", "demote-voter", "--yes", member.name, "--json")
                #expect(taken.status == 0 && taken.output.contains("accepted"), "\(taken.error)")
                try cluster.until("it votes no more") {
                    try primary.view().member(member.name)?.voter == false
                }
                let steps = try primary.order("switchover", "--to", member.name, "--dry-run")
                #expect(
                    steps.output.contains("becomes a voter in place of \(primary.name)"), "\(steps.output)")
                try primary.order("switchover", "--to", member.name)
                try cluster.until(.primary(is: member.name), within: Arena.timeout)
                try trial.writesGoOn()
                try cluster.until("three vote") { try member.view().members.filter(\.voter).count == 3 }
                try member.order("member", "promote-voter", member.name)
                try member.order("switchover", "--to", primary.name)
                try cluster.until(.replica(member.name), within: Arena.timeout)
                #expect(try primary.view().members.filter(\.voter).count == 3)
                try trial.expectNothingLost()
            }
        }
    }
}

extension ClusterNode {
    func postmasterIsGone() throws -> Bool {
        !FileManager.default.fileExists(atPath: dataDirectory + "/postmaster.pid")
    }
}

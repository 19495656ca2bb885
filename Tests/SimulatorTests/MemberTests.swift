import Consensus
import Supervision
import Testing

@testable import Simulator

/// Members that come, go and change (protocol: Joining and voters).
@Suite struct MemberTests {
    private func whole(_ members: Int) -> Cluster {
        let cluster = Cluster(members, lease: .seconds(2))
        #expect(cluster.run(within: .seconds(60)) { $0.isWhole } != nil, "\(cluster.complaint ?? "")")
        return cluster
    }

    private func voters(_ cluster: Cluster) -> [MemberID] { cluster.document?.voters.current ?? [] }

    @Test func oneThreeFiveAndBack() throws {
        let cluster = whole(1)
        for (name, expected) in [("b", 1), ("c", 3), ("d", 3), ("e", 5)] {
            cluster.join(MemberID(name))
            #expect(
                cluster.run(within: .seconds(60)) { $0.isWhole && voters($0).count == expected } != nil,
                "\(name): \(cluster.complaint ?? "") \(voters(cluster))")
        }
        for (name, expected) in [("e", 3), ("d", 3), ("c", 1), ("b", 1)] {
            let primary = try #require(cluster.primary)
            if primary == MemberID(name) {
                cluster.switchover(to: "a", at: primary)
                #expect(cluster.run(within: .seconds(30)) { $0.primary == "a" && $0.isWhole } != nil)
            }
            cluster.ask(.removeMember(MemberID(name)), of: "a")
            let done = cluster.run(within: .seconds(30)) {
                $0.document?.member(MemberID(name)) == nil && voters($0).count == expected && $0.isWhole
            }
            #expect(done != nil, "\(name): \(cluster.complaint ?? "") \(voters(cluster))")
            #expect(!cluster.isPostgresAlive(MemberID(name)))
        }
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    /// It asks at its first tick, and what is in its data directory is known a little later.
    // row 36
    @Test func aMachineWithAnotherDatabaseIsNotLetIn() throws {
        let cluster = whole(3)
        cluster.join("d", isForeign: true)
        let admitted = cluster.run(within: .seconds(60)) { $0.document?.member("d") != nil }
        #expect(admitted == nil, "after \(admitted.map { "\($0)" } ?? "")")
        #expect(cluster.isWhole, "\(cluster.complaint ?? "")")
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    // row 35
    @Test(arguments: [true, false])
    func whoWasAwayWhileItWasRemovedIsToldWhenItComesBack(_ wasPrimary: Bool) throws {
        let cluster = whole(5)
        let old = try #require(cluster.primary)
        let gone = wasPrimary ? old : try #require(voters(cluster).last { $0 != old })
        cluster.crash(gone)
        cluster.run(for: .seconds(5))
        let primary = try #require(cluster.primary)
        cluster.ask(.removeMember(gone), of: primary)
        #expect(cluster.run(within: .seconds(30)) { $0.document?.member(gone) == nil } != nil)
        cluster.boot(gone)
        #expect(cluster.run(within: .seconds(30)) { $0.rule(gone) == "not-a-member" } != nil)
        #expect(!cluster.isPostgresAlive(gone))
        cluster.replace(gone)
        #expect(cluster.run(within: .seconds(60)) { $0.follows(gone) && voters($0).count == 5 } != nil)
        #expect(cluster.document?.member(gone)?.incarnation == 2)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    /// It asks everybody, and only the leader refuses: the others point to the leader.
    @Test func whoIsRefusedSaysSoOnceAndStaysWithIt() throws {
        let cluster = whole(3)
        let primary = try #require(cluster.primary)
        let gone = try #require(voters(cluster).last { $0 != primary })
        cluster.ask(.removeMember(gone), of: primary)
        #expect(cluster.run(within: .seconds(30)) { $0.document?.member(gone) == nil } != nil)
        func isRefused(_ cluster: Cluster) -> Bool { cluster.reason(gone)?.contains("was removed") == true }
        #expect(cluster.run(within: .seconds(30), until: isRefused) != nil)
        #expect(cluster.run(within: .seconds(30)) { !isRefused($0) } == nil)
        #expect(!cluster.traceTail.contains("event join-refused"))
    }

    /// Nobody elects the removed: two of three leave one after the other, and together they are a majority of
    /// the voters that they once knew.
    @Test func theRemovedElectNobodyAmongThemselves() throws {
        let cluster = whole(3)
        let primary = try #require(cluster.primary)
        let others = voters(cluster).filter { $0 != primary }
        for member in others {
            cluster.crash(member)
            cluster.ask(.removeMember(member), of: primary)
            #expect(cluster.run(within: .seconds(30)) { $0.document?.member(member) == nil } != nil)
        }
        cluster.crash(primary)
        for member in others { cluster.boot(member) }
        cluster.run(for: .seconds(60))
        #expect(
            others.allSatisfy {
                !cluster.leads($0) && !cluster.isPostgresAlive($0) || cluster.rule($0) != nil
            })
        #expect(cluster.primary == nil)
        cluster.boot(primary)
        #expect(cluster.run(within: .seconds(60)) { $0.primary == primary } != nil)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    // row 33
    @Test func aMachineWithEmptyDisksComesBackUnderItsName() throws {
        let cluster = whole(3)
        let victim = try #require(voters(cluster).last { $0 != cluster.primary })
        cluster.replace(victim)
        #expect(cluster.run(within: .seconds(60)) { $0.isWhole && voters($0).count == 3 } != nil)
        #expect(cluster.document?.member(victim)?.incarnation == 2)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    // row 37
    @Test func whoIsInAnotherRegionFollowsAndNeitherVotesNorLeads() throws {
        let cluster = whole(3)
        cluster.join("d", region: "north")
        #expect(cluster.run(within: .seconds(60)) { $0.follows("d") } != nil, "\(cluster.traceTail)")
        #expect(!voters(cluster).contains("d"))
        for member in ["a", "b"] as [MemberID] { cluster.crash(member) }
        #expect(cluster.run(within: .seconds(60)) { $0.leads("d") } == nil)
        for member in ["a", "b"] as [MemberID] { cluster.boot(member) }
        #expect(cluster.run(within: .seconds(60)) { $0.isWhole } != nil, "\(cluster.complaint ?? "")")
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    @Test func eachMachineMayMoveToAnotherAddress() throws {
        let cluster = whole(3)
        for member in voters(cluster) {
            cluster.move(member, to: "\(member.name).elsewhere")
            let done = cluster.run(within: .seconds(60)) {
                $0.isWhole && $0.document?.member(member)?.address == "\(member.name).elsewhere"
            }
            #expect(done != nil, "\(member): \(cluster.complaint ?? "") \(cluster.traceTail)")
        }
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    @Test func twoNodesAndAWitnessSurviveTheLossOfEither() throws {
        for lostIsPrimary in [true, false] {
            let cluster = Cluster(3, lease: .seconds(2)) { $0.witness = true }
            #expect(cluster.run(within: .seconds(60)) { $0.isWhole } != nil, "\(cluster.complaint ?? "")")
            cluster.run(for: .seconds(3))
            #expect(voters(cluster) == ["a", "b", "c"] && !cluster.isPostgresAlive("c"))
            let primary = try #require(cluster.primary)
            let other: MemberID = primary == "a" ? "b" : "a"
            cluster.crash(lostIsPrimary ? primary : other)
            let left = lostIsPrimary ? other : primary
            cluster.run(for: .seconds(10))
            #expect(cluster.primary == left, "\(cluster.complaint ?? "")")
            cluster.crash("c")
            cluster.run(for: .seconds(10))
            #expect(cluster.primary == nil, "one of three is no majority")
            #expect(cluster.violation == nil, "\(cluster.traceTail)")
        }
    }

    @Test func ofTwoTheVoterGoesOnAloneAndIsWaitedFor() throws {
        let cluster = whole(2)
        let voter = try #require(voters(cluster).first)
        #expect(voters(cluster) == [voter] && cluster.primary == voter)
        let other: MemberID = voter == "a" ? "b" : "a"
        cluster.crash(other)
        cluster.run(for: .seconds(10))
        #expect(cluster.primary == voter)
        cluster.boot(other)
        #expect(cluster.run(within: .seconds(30)) { $0.follows(other) } != nil)
        cluster.crash(voter)
        cluster.run(for: .seconds(20))
        #expect(cluster.primary == nil, "one of two decides nothing alone")
        cluster.boot(voter)
        #expect(cluster.run(within: .seconds(30)) { $0.primary == voter && $0.isWhole } != nil)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    @Test func whoIsTaggedNofailoverVotesAndNeverLeads() throws {
        let cluster = Cluster(3, lease: .seconds(2)) { $0.tags["b"] = ["nofailover"] }
        #expect(cluster.run(within: .seconds(60)) { $0.isWhole } != nil, "\(cluster.complaint ?? "")")
        #expect(voters(cluster) == ["a", "b", "c"])
        for _ in 0..<2 {
            let primary = try #require(cluster.primary)
            let other: MemberID = primary == "a" ? "c" : "a"
            cluster.crash(primary)
            #expect(cluster.run(within: .seconds(20)) { $0.primary == other } != nil, "\(cluster.traceTail)")
            cluster.boot(primary)
            #expect(cluster.run(within: .seconds(60)) { $0.isWhole } != nil, "\(cluster.complaint ?? "")")
        }
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    /// Nobody else could be elected.
    @Test func aTagKeepsNoOnlyVoterFromLeading() {
        let cluster = Cluster(1, lease: .seconds(2)) { $0.tags["a"] = ["nofailover"] }
        expectWhole(cluster, within: .seconds(30))
        cluster.crash("a")
        cluster.boot("a")
        expectWhole(cluster, within: .seconds(30))
        #expect(cluster.primary == "a" && cluster.violation == nil, "\(cluster.traceTail)")
    }

    @Test func aVoteTakenGoesToASpare() throws {
        let cluster = whole(4)
        let primary = try #require(cluster.primary)
        let voter = try #require(voters(cluster).first { $0 != primary })
        let spare = try #require(cluster.document?.members.map(\.id).first { !voters(cluster).contains($0) })
        cluster.ask(.demoteVoter(voter), of: primary)
        #expect(
            cluster.run(within: .seconds(30)) { voters($0).contains(spare) && !voters($0).contains(voter) }
                != nil)
        #expect(voters(cluster).count == 3)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }
}

/// Members that are never heard again (protocol: Dead members).
@Suite struct DeadMemberTests {
    private func cluster(_ members: Int) -> Cluster {
        let cluster = Cluster(members, lease: .seconds(2)) { $0.deadMemberRemoval = .seconds(60) }
        #expect(cluster.run(within: .seconds(60)) { $0.isWhole } != nil, "\(cluster.complaint ?? "")")
        return cluster
    }

    private func voters(_ cluster: Cluster) -> [MemberID] { cluster.document?.voters.current ?? [] }

    @Test func fiveBecomeThreeAndNoLess() throws {
        let cluster = cluster(5)
        let primary = try #require(cluster.primary)
        let others = voters(cluster).filter { $0 != primary }
        for (count, gone) in others.dropLast().enumerated() {
            cluster.crash(gone)
            cluster.run(for: .seconds(50))
            #expect(cluster.document?.member(gone) != nil, "too early")
            cluster.run(for: .seconds(30))
            // One of five goes, and one of four; of three nobody does.
            #expect((cluster.document?.member(gone) == nil) == (count < 2), "\(gone) of \(others)")
        }
        #expect(voters(cluster).count == 3 && cluster.primary == primary)
        for back in others { cluster.boot(back) }
        let isWell = cluster.run(within: .seconds(60)) { $0.primary != nil && $0.isWhole }
        #expect(isWell != nil, "\(cluster.complaint ?? "")")
        #expect(cluster.run(within: .seconds(30)) { $0.rule(others[0]) == "not-a-member" } != nil)
        #expect(!cluster.isPostgresAlive(others[0]))
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    /// Its place is taken by the spare; when it comes back with nothing of what it was it is a new member.
    @Test func aSpareTakesThePlaceOfTheDead() throws {
        let cluster = cluster(4)
        let primary = try #require(cluster.primary)
        let gone = try #require(voters(cluster).first { $0 != primary })
        cluster.crash(gone)
        let done = cluster.run(within: .seconds(100)) {
            $0.document?.member(gone) == nil && $0.isWhole && voters($0).count == 3
        }
        #expect(done != nil, "\(cluster.complaint ?? "")")
        cluster.boot(gone)
        #expect(cluster.run(within: .seconds(30)) { $0.rule(gone) == "not-a-member" } != nil)
        cluster.replace(gone)
        #expect(cluster.run(within: .seconds(60)) { $0.follows(gone) } != nil)
        #expect(cluster.document?.member(gone)?.incarnation == 2)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }
}

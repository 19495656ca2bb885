import Consensus
import Simulator
import Supervision
import TestSupport
import Testing

/// What `explain` says of the next loss is what the cluster then does.
@Suite struct OutlookTests {
    /// Every kind of cluster: sizes, modes, witnesses, members that never lead, standbys that are down.
    private func cluster(_ random: inout SeededRandom, seed: UInt64) -> Cluster {
        let members = [1, 2, 3, 3, 3, 4, 5].randomElement(using: &random) ?? 3
        let modes: [SyncQuorum.Mode] = [.off, .automatic, .quorum, .quorumStrict]
        let mode = modes.randomElement(using: &random) ?? .automatic
        let hasWitness = members > 2 && random.chance(0.3)
        let isElsewhere = members > 3 && !hasWitness && random.chance(0.3)
        let barred = random.chance(0.3) ? "b" : nil as MemberID?
        return Cluster(members, lease: .seconds(2), seed: seed) { options in
            options.synchronousMode = mode
            options.witness = hasWitness
            options.elsewhere = isElsewhere ? 1 : 0
            options.coldStartWait = .seconds(5)
            if let barred { options.tags[barred] = ["nofailover"] }
        }
    }

    @Test(.tags(.longSweep), arguments: 1...24 as ClosedRange<UInt64>)
    func theNextLossEndsAsForetold(_ seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let cluster = cluster(&random, seed: seed)
        expectWhole(cluster, within: .seconds(90))
        cluster.run(for: .seconds(5))
        let members = try #require(cluster.document).members.map(\.id)
        if random.chance(0.4),
            let down = members.filter({ $0 != cluster.primary }).randomElement(using: &random)
        {
            cluster.crash(down)
            cluster.run(for: .seconds(15))
        }
        var lost: [String] = []
        for _ in 0..<2 {
            guard let primary = cluster.primary else { return }
            let told = try #require(cluster.explanation(by: primary))
            #expect(told.writable && told.primary == primary.name)
            let loss = try #require(told.losses.randomElement(using: &random))
            let victim = try #require(loss.lost.randomElement(using: &random))
            lost.append(victim)
            cluster.crash(MemberID(victim))
            try expect(loss, in: cluster, from: primary, "seed \(seed), without \(lost): \(loss.text)")
            cluster.run(for: .seconds(10))
        }
    }

    private func expect(
        _ loss: ClusterExplanation.MemberLossForecast, in cluster: Cluster, from old: MemberID,
        _ story: String
    ) throws {
        let lostBefore = cluster.lostWrites
        // The lease, the timeouts for silent standbys and for a last primary that nobody has heard.
        cluster.run(for: .seconds(20))
        let before = cluster.acknowledgedWrites
        cluster.run(for: .seconds(10))
        let writes = cluster.acknowledgedWrites > before
        switch loss.outcome {
        case .writesGoOn: #expect(writes && cluster.primary == old, "\(story)\n\(cluster.traceTail)")
        case .takeover:
            let successor = try #require(cluster.primary, "\(story)\n\(cluster.traceTail)")
            #expect(writes && loss.successors.contains(successor.name), "\(story): it is \(successor)")
            if loss.text.contains("no acknowledged write") { #expect(cluster.lostWrites == lostBefore) }
        case .writesStop: #expect(!writes, "\(story): \(String(describing: cluster.primary)) goes on")
        }
        #expect(cluster.violation == nil, "\(story)")
    }

    /// Any member tells the same of who takes over.
    @Test func everybodyForetellsTheSame() throws {
        let cluster = wholeCluster(3)
        let primary = try #require(cluster.primary)
        let told = try ["a", "b", "c"].map { try #require(cluster.explanation(by: $0)) }
        for one in told {
            #expect(one.writable && one.primary == primary.name)
            let loss = try #require(one.losses.first)
            #expect(loss.lost == [primary.name] && loss.outcome == .takeover && !loss.bearsAnother)
            #expect(Set(loss.successors) == Set(["a", "b", "c"]).subtracting([primary.name]))
        }
    }

    /// What keeps writes out is named, with what to do, by whoever is left.
    @Test func whoIsLeftAloneSaysWhomItMisses() throws {
        let cluster = wholeCluster(3)
        let primary = try #require(cluster.primary)
        let others = (["a", "b", "c"] as [MemberID]).filter { $0 != primary }
        for member in others { cluster.crash(member) }
        cluster.run(for: .seconds(30))
        let told = try #require(cluster.explanation(by: primary))
        let blockage = try #require(told.blockages.first)
        #expect(!told.writable && told.losses.isEmpty)
        for member in others { #expect(blockage.reason.contains("\(member) (last heard"), "\(blockage)") }
        #expect(blockage.remedy?.contains("bring one of them back") == true)
        for member in others { cluster.boot(member) }
        expectWhole(cluster, within: .seconds(60))
        // The first write of the new primary is about to be proven.
        #expect(cluster.run(within: .seconds(5)) { $0.explanation(by: primary)?.blockages == [] } != nil)
    }

    @Test func whyAPrimaryOpenedIsTold() throws {
        let cluster = wholeCluster(3)
        let first = try #require(cluster.primary)
        #expect(cluster.lastCause == .founded)
        cluster.killPostmaster(first)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.lastCause == .postgresEnded)
        let second: MemberID = first == "a" ? "b" : "a"
        cluster.switchover(to: second, at: first)
        #expect(cluster.run(within: .seconds(30)) { $0.primary == second } != nil)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.lastCause == .switchover)
        cluster.crash(second)
        #expect(cluster.run(within: .seconds(30)) { $0.primary != nil && $0.lastCause == .leaderLost } != nil)
    }

    @Test func whilePausedNobodyTakesOver() throws {
        let cluster = wholeCluster(3)
        let primary = try #require(cluster.primary)
        cluster.ask(.pause(milliseconds: nil, until: nil), of: primary)
        cluster.run(for: .seconds(3))
        let loss = try #require(cluster.explanation(by: primary)?.losses.first)
        #expect(loss.outcome == .writesStop && loss.text.contains("matriarch resume"), "\(loss)")
    }
}

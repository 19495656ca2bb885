import Consensus
import Simulator
import Supervision
import TestSupport
import Testing

/// Networks that fail in one direction, for a moment, again and again, or just a little. Agents' messages are
/// datagrams here: what passes one way passes, which is harsher than the links that they really use.
@Suite("Half-broken networks", .tags(.longSweep))
struct NetworkTroubleTests {
    /// A cluster, who is who in it, and what it was like before.
    private struct Scene {
        let cluster: Cluster
        let primary: MemberID
        let standbys: [MemberID]
        let term: Term

        init(lease: Duration = .seconds(5), cutsReplication: Bool = true) throws {
            cluster = Cluster(3, lease: lease) { $0.weather.cutsReplication = cutsReplication }
            expectWhole(cluster, within: .seconds(60))
            cluster.run(for: .seconds(3))
            primary = try #require(cluster.primary)
            standbys = (["a", "b", "c"] as [MemberID]).filter { [primary] in $0 != primary }
            term = cluster.highestTerm
            cluster.forgetGaps()
        }

        func member(_ role: String) -> MemberID {
            switch role {
            case "primary": primary
            case "one standby": standbys[0]
            default: standbys[1]
            }
        }

        /// Same primary, same term, writes never away, nobody objects.
        func expectNothing(after what: String, sourceLocation: SourceLocation = #_sourceLocation) {
            let story = "\(what)\n\(cluster.traceTail)"
            #expect(cluster.violation == nil, "\(story)", sourceLocation: sourceLocation)
            #expect(cluster.primary == primary, "\(story)", sourceLocation: sourceLocation)
            #expect(cluster.highestTerm == term, "\(story)", sourceLocation: sourceLocation)
            // Clients pause for up to a second themselves.
            #expect(cluster.longestGap < .milliseconds(1500), "\(story)", sourceLocation: sourceLocation)
        }

        func expectWholeAgain(sourceLocation: SourceLocation = #_sourceLocation) {
            cluster.heal()
            expectWhole(cluster, within: .seconds(60), sourceLocation: sourceLocation)
        }
    }

    static let roles = ["primary", "one standby", "the other standby"]
    static let directions: [(from: String, to: String)] = roles.flatMap { from in
        roles.filter { $0 != from }.map { (from, $0) }
    }

    // MARK: one pair, one direction

    @Test(arguments: directions, [true, false])
    func oneWayBetweenTwoChangesNothing(_ cut: (from: String, to: String), _ cutsReplication: Bool) throws {
        let scene = try Scene(cutsReplication: cutsReplication)
        scene.cluster.cut(scene.member(cut.from), scene.member(cut.to))
        scene.cluster.run(for: .seconds(20))
        scene.expectNothing(after: "\(cut.from) is not heard by \(cut.to)")
        scene.expectWholeAgain()
        #expect(scene.cluster.highestTerm == scene.term, "whoever was cut off brought a term back")
    }

    @Test(arguments: directions.filter { $0.from < $0.to })
    func aPairThatDoesNotHearEachOtherChangesNothing(_ cut: (from: String, to: String)) throws {
        let scene = try Scene()
        scene.cluster.cut(scene.member(cut.from), scene.member(cut.to))
        scene.cluster.cut(scene.member(cut.to), scene.member(cut.from))
        scene.cluster.run(for: .seconds(20))
        scene.expectNothing(after: "\(cut.from) and \(cut.to) do not hear each other")
        scene.expectWholeAgain()
        #expect(scene.cluster.highestTerm == scene.term)
    }

    /// A standby that hears nothing stands for election again and again, and nobody is disturbed.
    @Test(arguments: [true, false], roles.dropFirst())
    func aDeafOrMuteStandbyWastesNoTerm(_ isDeaf: Bool, _ role: String) throws {
        let scene = try Scene()
        let standby = scene.member(role)
        isDeaf ? scene.cluster.cutTo(standby) : scene.cluster.cutFrom(standby)
        scene.cluster.run(for: .seconds(30))
        scene.expectNothing(after: "\(role) is \(isDeaf ? "deaf" : "mute")")
        scene.expectWholeAgain()
        #expect(scene.cluster.highestTerm == scene.term)
    }

    // MARK: a direction that takes the majority

    @Test(arguments: [true, false], [true, false])
    func aDeafOrMutePrimaryIsFencedBeforeOneOtherTakesOver(_ isDeaf: Bool, _ cutsReplication: Bool) throws {
        let scene = try Scene(cutsReplication: cutsReplication)
        let (cluster, old) = (scene.cluster, scene.primary)
        isDeaf ? cluster.cutTo(old) : cluster.cutFrom(old)
        // It must be gone within its lease; the judge of two writers watches the rest.
        #expect(cluster.run(within: .seconds(5)) { !$0.isPostgresAlive(old) } != nil, "\(cluster.traceTail)")
        #expect(cluster.primary == nil, "another wrote before the first was gone")
        let took = cluster.run(within: .seconds(5)) { $0.primary != nil }
        #expect(took != nil && cluster.primary != old, "\(cluster.traceTail)")
        let (new, term) = (cluster.primary, cluster.highestTerm)
        cluster.run(for: .seconds(30))
        #expect(cluster.primary == new && cluster.highestTerm == term, "once, and no more")
        scene.expectWholeAgain()
        #expect(cluster.primary == new, "it comes back as a standby")
        #expect(cluster.highestTerm == term)
        #expect(cluster.violation == nil)
    }

    /// With one standby down, one direction to the other one is the majority.
    @Test(arguments: [true, false])
    func withoutAMajorityThePrimaryIsFencedAndGoesOnAfterwards(_ isHeard: Bool) throws {
        let scene = try Scene()
        let (cluster, old) = (scene.cluster, scene.primary)
        cluster.crash(scene.standbys[1])
        cluster.run(for: .seconds(2))
        isHeard ? cluster.cut(scene.standbys[0], old) : cluster.cut(old, scene.standbys[0])
        #expect(cluster.run(within: .seconds(6)) { !$0.isPostgresAlive(old) } != nil, "\(cluster.traceTail)")
        #expect(cluster.run(within: .seconds(20)) { $0.primary != nil } == nil, "nobody has a majority")
        cluster.heal()
        #expect(cluster.run(within: .seconds(30)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        cluster.boot(scene.standbys[1])
        scene.expectWholeAgain()
        #expect(cluster.violation == nil)
    }

    // MARK: blips and flapping

    /// Of the longest silence that a lease allows: three heartbeats less than what is left before demotion.
    @Test(arguments: [Duration.seconds(1), .seconds(5), .seconds(20)])
    func aBlipShorterThanTheLeaseAllowsIsNoFailover(_ lease: Duration) throws {
        let scene = try Scene(lease: lease)
        let timings = Timings(lease: lease)
        let blip = timings.roundTripBudget
        for _ in 0..<6 {
            scene.cluster.isolate(scene.primary)
            scene.cluster.run(for: blip)
            scene.cluster.heal()
            scene.cluster.run(for: lease)
        }
        scene.expectNothing(after: "six blips of \(blip)")
    }

    @Test(arguments: directions)
    func aFlappingLinkWastesNoTerm(_ cut: (from: String, to: String)) throws {
        let scene = try Scene()
        let (from, to) = (scene.member(cut.from), scene.member(cut.to))
        for half in [Duration.milliseconds(150), .milliseconds(400), .milliseconds(1200), .seconds(4)] {
            scene.cluster.cut(from, to)
            scene.cluster.run(for: half)
            scene.cluster.repair(from, to)
            scene.cluster.run(for: half)
        }
        scene.expectNothing(after: "\(cut.from) to \(cut.to) flapped")
        scene.expectWholeAgain()
        #expect(scene.cluster.highestTerm == scene.term)
    }

    /// The promises outlast each silence, so the one that comes and goes is never asked to leave.
    @Test func aStandbyThatComesAndGoesWastesNoTerm() throws {
        let scene = try Scene()
        for _ in 0..<3 {
            scene.cluster.isolate(scene.standbys[0])
            scene.cluster.run(for: .seconds(8))
            scene.cluster.heal()
            scene.cluster.run(for: .seconds(3))
        }
        scene.expectNothing(after: "a standby came and went")
        scene.expectWholeAgain()
        #expect(scene.cluster.highestTerm == scene.term)
    }

    /// Each time it is cut off for long, another takes over: by one election, or by two when the less fresh
    /// of the others won the first and gave way.
    @Test func aPrimaryThatComesAndGoesCostsAnElectionEachTime() throws {
        let scene = try Scene()
        let cluster = scene.cluster
        for _ in 0..<3 {
            let (old, term) = (try #require(cluster.primary), cluster.highestTerm)
            cluster.isolate(old)
            #expect(cluster.run(within: .seconds(10)) { ![nil, old].contains($0.primary) } != nil)
            let now = cluster.highestTerm
            #expect(now <= term + 2, "\(cluster.traceTail)")
            cluster.heal()
            expectWhole(cluster, within: .seconds(60))
            #expect(cluster.highestTerm == now, "whoever was cut off brought a term back")
        }
        #expect(cluster.violation == nil)
    }

    // MARK: slow and lossy

    @Test(arguments: [Duration.milliseconds(50), .milliseconds(200), .milliseconds(400)])
    func aSlowNetworkIsNoFailover(_ slower: Duration) throws {
        let scene = try Scene()
        scene.cluster.weather(slower: slower)
        scene.cluster.run(for: .seconds(100))
        #expect(scene.cluster.violation == nil, "\(scene.cluster.traceTail)")
        #expect(scene.cluster.primary == scene.primary, "\(scene.cluster.traceTail)")
        #expect(scene.cluster.highestTerm == scene.term)
    }

    /// At worst a few elections, and never two writers.
    @Test(arguments: [0.1, 0.3])
    func aLossyNetworkIsAFewElectionsAtWorst(_ loss: Double) throws {
        let scene = try Scene()
        scene.cluster.weather(slower: .milliseconds(200), loss: loss)
        scene.cluster.run(for: .seconds(100))
        #expect(scene.cluster.violation == nil, "\(scene.cluster.traceTail)")
        #expect(scene.cluster.highestTerm <= scene.term + 3, "\(scene.cluster.traceTail)")
        scene.expectWholeAgain()
    }
}

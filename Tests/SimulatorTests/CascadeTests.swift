import Consensus
import Supervision
import Testing

@testable import Simulator

/// The tag `replicatefrom` (protocol: Relays).
@Suite struct CascadeTests {
    private func cascading(_ mode: Durability.Mode) -> Herd {
        let herd = Herd(3, lease: .seconds(2)) {
            ($0.synchronousMode, $0.tags["c"]) = (mode, ["replicatefrom=b"])
        }
        expectWhole(herd, within: .seconds(30))
        herd.run(for: .seconds(2))
        if herd.primary != "a" { herd.switchover(to: "a", at: "a") }
        expect(herd, "c", streamsFrom: "b")
        herd.run(for: .seconds(2))
        return herd
    }

    private func expect(_ herd: Herd, _ member: MemberID, streamsFrom source: MemberID) {
        let reached = herd.run(within: .seconds(60)) { $0.source(of: member) == source && $0.isWhole }
        #expect(reached != nil && herd.violation == nil, "\(herd.complaint ?? "") \(herd.traceTail)")
    }

    @Test(arguments: [Durability.Mode.off, .automatic, .quorum, .quorumStrict])
    func theStandbyGoesToThePrimaryWhileItsSourceIsAway(_ mode: Durability.Mode) {
        let herd = cascading(mode)
        #expect(herd.document?.durability.isQuorum == (mode != .off))
        herd.crash("b")
        expect(herd, "c", streamsFrom: "a")
        herd.run(for: .seconds(5))
        let written = herd.acknowledgedWrites
        herd.run(for: .seconds(1))
        #expect(herd.acknowledgedWrites > written, "\(herd.traceTail)")
        #expect(mode == .off || herd.document?.durability.counts("c") == true)
        herd.boot("b")
        expect(herd, "c", streamsFrom: "b")
        #expect(herd.clones == 2)
    }

    @Test func aFailoverLosesNothing() {
        let herd = cascading(.quorum)
        herd.crash("a")
        #expect(herd.run(within: .seconds(20)) { $0.primary == "b" } != nil, "\(herd.traceTail)")
        herd.boot("a")
        expect(herd, "c", streamsFrom: "b")
        #expect(herd.lostWrites == 0 && herd.document?.durability.target.members.contains("c") == true)
    }

    @Test(arguments: [Durability.Mode.off, .quorum])
    func theStandbyCanBeTheTargetOfASwitchover(_ mode: Durability.Mode) {
        let herd = cascading(mode)
        herd.switchover(to: "c", at: "a")
        #expect(herd.run(within: .seconds(20)) { $0.primary == "c" } != nil, "\(herd.traceTail)")
        expect(herd, "a", streamsFrom: "c")
        #expect(herd.lostWrites == 0 && herd.rewinds == 0)
    }

    @Test func aSourceThatCannotBeReachedIsGivenUp() {
        let herd = cascading(.quorum)
        herd.world.network.cut(herd.machine("c").index, herd.machine("b").index, .replication)
        expect(herd, "c", streamsFrom: "a")
        herd.run(for: .seconds(40))
        #expect(herd.source(of: "c") == "a")
    }

    @Test func twoThatNameEachOtherStreamFromThePrimary() throws {
        let herd = Herd(3, lease: .seconds(2)) {
            $0.tags = ["b": ["replicatefrom=c", "nofailover"], "c": ["replicatefrom=b", "nofailover"]]
        }
        herd.run(for: .seconds(40))
        #expect(herd.source(of: "b") == "a" && herd.source(of: "c") == "a", "\(herd.traceTail)")
    }
}

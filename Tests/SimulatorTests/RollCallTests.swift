import Consensus
import Supervision
import Testing

@testable import Simulator

/// All machines boot at once (protocol: Roll call). The lease is long, so that the boot wait stands out.
@Suite struct RollCallTests {
    private static let lease = Duration.seconds(10)
    private static let all: [MemberID] = ["a", "b", "c"]

    private func herd(_ mode: Durability.Mode = .quorum, seed: UInt64 = 1) -> Herd {
        let herd = Herd(3, lease: Self.lease, seed: seed) { $0.synchronousMode = mode }
        expectWhole(herd, within: .seconds(120))
        herd.run(for: Self.lease * 2)
        return herd
    }

    private func reboot(_ members: [MemberID], in herd: Herd) {
        for member in members { herd.crash(member) }
        for member in members { herd.boot(member) }
    }

    /// Whether writes come back before a boot wait can be over. The cluster must then become whole.
    private func isSpared(_ herd: Herd) -> Bool {
        let early = herd.run(within: Self.lease * 0.9) { $0.primary != nil }
        for member in Self.all { herd.boot(member) }
        expectWhole(herd, within: .seconds(120))
        #expect(herd.violation == nil && herd.lostWrites == 0)
        return early != nil
    }

    @Test(arguments: UInt64(1)...3) func noBootWaitWhenAllAnswer(seed: UInt64) {
        let herd = herd(seed: seed)
        reboot(Self.all, in: herd)
        #expect(isSpared(herd), "\(herd.traceTail)")
    }

    @Test func aVoterThatStaysAwayMayHoldALease() throws {
        let herd = herd()
        let old = try #require(herd.primary)
        herd.crash(old)
        reboot(Self.all.filter { $0 != old }, in: herd)
        #expect(!isSpared(herd))
    }

    @Test func aPrimaryThatIsCutOffKeepsItsLeaseThroughTheOthersBoot() throws {
        let herd = herd()
        let old = try #require(herd.primary)
        let term = herd.highestTerm
        herd.isolate(old)
        reboot(Self.all.filter { $0 != old }, in: herd)
        herd.run(for: Self.lease * 0.9)
        #expect(herd.highestTerm == term)
        herd.heal()
        expectWhole(herd, within: .seconds(120))
    }

    /// The copy says truly that nothing runs on it. The original can commit only where commits wait for no
    /// standby, or where a standby has not booted.
    @Test(arguments: [Durability.Mode.quorum, .off], [1, 2])
    func aCopyOfARunningPrimaryMakesNoSecondWriter(_ mode: Durability.Mode, booting count: Int) throws {
        let herd = herd(mode)
        let old = try #require(herd.primary)
        herd.replaceByCopy(old)
        try #require(herd.machine(old).original != nil)
        reboot(Array(Self.all.filter { $0 != old }.prefix(count)), in: herd)
        #expect(isSpared(herd) == (mode == .quorum && count == 2), "\(herd.traceTail)")
    }

    @Test func aRestoredMachineIsNoWitness() throws {
        let herd = herd()
        let restored = try #require(Self.all.last { $0 != herd.primary })
        let copy = herd.machine(restored).diskCopy
        for _ in 1...2 {
            let old = try #require(herd.primary)
            herd.switchover(to: Self.all.first { $0 != old && $0 != restored }, at: old)
            try #require(herd.run(within: .seconds(60)) { ($0.primary ?? old) != old && $0.isWhole } != nil)
            herd.run(for: .seconds(3))
        }
        herd.crash(restored)
        herd.putBack(restored, to: copy, .everything)
        reboot(Self.all, in: herd)
        #expect(!isSpared(herd))
    }
}

import Consensus
import Platform
import Simulator
import Supervision
import TestSupport
import Testing

@Suite("Swarm")
struct SwarmTests {
    private func simulation(_ seed: UInt64, minutes: Int64, setup: Options.Setup = .cluster) -> Simulation {
        var simulation = Simulation(seed: seed, options: .swarm(seed: seed, setup: setup))
        simulation.length = .seconds(minutes * 60)
        return simulation
    }

    /// A run that once found a fault. It has no shortages, which would send it down another path.
    private func regression(
        _ seed: UInt64, minutes: Int64, setup: Options.Setup = .cluster
    ) -> Simulation {
        var options = Options.swarm(seed: seed, setup: setup)
        (options.faults[.runShort], options.hasUnloggedRows) = (nil, false)
        var simulation = Simulation(seed: seed, options: options)
        simulation.length = .seconds(minutes * 60)
        return simulation
    }

    @Test func aCopyBecomesValidAlthoughItsSourceFailsOverBeforeItHasCaughtUp() {
        #expect(regression(122, minutes: 5, setup: .sites).run().violation == nil)
    }

    @Test func copiesThatTurnEachOtherAwayDoNotFloodTheNetwork() {
        let outcome = regression(3, minutes: 2, setup: .clones).run()
        #expect(outcome.violation == nil && outcome.events < 200_000)
    }

    @Test func aRestartedMemberStoresNothingOfAKnownDuplicate() {
        #expect(simulation(757_786_405, minutes: 2, setup: .clones).run().violation == nil)
    }

    @Test(.tags(.longSweep), arguments: [1432, 1492] as [UInt64])
    func aSiteThatLeftItsSourceAmidARecordIsPromotedAfterARestart(seed: UInt64) {
        #expect(simulation(seed, minutes: 10, setup: .sites).run().violation == nil)
    }

    @Test(.tags(.longSweep)) func theAllowedLagAppliesAfterAnInterruptedPromotion() {
        #expect(simulation(757_786_471, minutes: 10).run().violation == nil)
    }

    @Test(.tags(.longSweep)) func aForcedQuorumContinuesATimelineThatItsDocumentLacks() {
        #expect(simulation(757_786_703, minutes: 10).run().violation == nil)
    }

    @Test func aFreezeCountsWhoseAnswerIsOlderThanAnAbandonedUpgrade() {
        #expect(regression(158_424_434, minutes: 2).run().violation == nil)
    }

    @Test(.tags(.longSweep)) func whatAPrimaryAcknowledgesAfterAForcedFailoverIsGivenUp() {
        // Only with some timings does the former primary still acknowledge writes.
        var simulation = regression(158_424_094, minutes: 10)
        simulation.options.weather.jitter += .microseconds(3)
        let outcome = simulation.run()
        #expect(outcome.violation == nil && outcome.lostWrites > 0)
    }

    @Test(.tags(.longSweep)) func aLeaderThatIsCloningASourceWithAnotherHistoryAcceptsReinit() {
        #expect(regression(68, minutes: 10).run().violation == nil)
    }

    @Test(.tags(.sweep), arguments: 1...4 as ClosedRange<UInt64>)
    func aFewSeedsGiveNoCauseForComplaint(_ seed: UInt64) {
        let outcome = simulation(seed, minutes: 2).run()
        #expect(outcome.violation == nil, "matriarch-simulate --seed \(seed) --minutes 2 shows why")
    }

    @Test(.tags(.sweep), arguments: Options.Layout.allCases)
    func eachLayoutLosesNothingWithUntouchedSettings(_ layout: Options.Layout) throws {
        let seed = try #require(
            (1...200).first { Options.swarm(seed: $0, setup: .untouched).layout == layout })
        let outcome = simulation(seed, minutes: 2, setup: .untouched).run()
        #expect(outcome.violation == nil && outcome.acknowledgedWrites > 0)
    }

    @Test(.tags(.sweep), arguments: [Options.Setup.sites, .clones], 1...3 as ClosedRange<UInt64>)
    func aFewSeedsWithASecondSiteOrClonesPass(_ setup: Options.Setup, _ seed: UInt64) {
        #expect(
            simulation(seed, minutes: 3, setup: setup).run().violation == nil,
            "matriarch-simulate --seed \(seed) --setup \(setup) --minutes 3")
    }

    @Test func theSameSeedGivesTheSameTrace() {
        var traces: [[String]] = [[], []]
        for number in 0..<2 { _ = simulation(6, minutes: 1).run { traces[number].append($0) } }
        #expect(traces[0] == traces[1])
        #expect(traces[0].count > 100)
    }

    /// Hashing is seeded anew in each process: whoever walks a dictionary to decide is found out here.
    @Test(.requiresPrograms("matriarch-simulate"))
    func theSameSeedGivesTheSameTraceInTwoProcesses() throws {
        let program = BuiltPrograms.path("matriarch-simulate")
        let outputs = try (0..<2).map { _ in
            try ChildProcess.run(
                program, ["--seed", "6", "--minutes", "1", "--verbose"],
                until: BootClock.now() + .seconds(3600), captureLimit: 16 << 20)
        }
        // The last lines tell the speed, which is of this world.
        let traces = outputs.map { $0.output.split(separator: "\n").filter { !$0.hasPrefix("#") } }
        #expect(outputs[0].exit.isSuccess)
        #expect(traces[0] == traces[1])
        #expect(traces[0].count > 100)
    }

    @Test func anotherSeedGivesAnotherRun() {
        let outcomes = [8, 9].map { simulation($0, minutes: 1).run().events }
        #expect(outcomes[0] != outcomes[1])
    }
}

import Consensus
import Supervision
import Testing

@testable import Simulator

/// Two sites that both run the rules (protocol: Standby clusters; Comparing histories).
@Suite struct TwoSiteTests {
    private struct Sites {
        let first: World
        let second: World

        /// - Parameter gap: 0 promotes as plain PostgreSQL does.
        init(members: Int = 3, gap: Timeline = 10) throws {
            first =
                Cluster(members) {
                    ($0.synchronousMode, $0.hasSecondSite, $0.timelineGap) = (.automatic, true, gap)
                }.world
            second = first.addSecondSite(members: members)
            try untilFollowing(second)
        }

        func other(than site: World) -> World { site === first ? second : first }
        func run(for time: Duration) { first.run(until: first.now + time) }

        func until(within limit: Duration = .seconds(120), _ condition: () -> Bool) throws {
            let isReached = first.run(until: first.now + limit, condition)
            try #require(
                isReached,
                "\(String(describing: first.violation))\n\(first.trace.newest.joined(separator: "\n"))")
        }

        func untilFollowing(_ site: World) throws {
            try until { site.complaint(following: other(than: site)) == nil }
            run(for: .seconds(6))
        }

        @discardableResult
        func order(_ command: Command, at site: World, expecting verdict: CommandAnswer.Verdict = .accepted)
            throws -> CommandAnswer
        {
            var answer: CommandAnswer??
            site.insist(on: command) { answer = $0 }
            try until { answer != nil }
            let given = try #require(answer ?? nil)
            try #require(given.verdict == verdict, "\(given.reason ?? "")")
            return given
        }

        func demotion(of site: World, dryRun: Bool) -> Command {
            .demoteCluster(source: other(than: site).login, dryRun: dryRun)
        }

        /// - Returns: whether the command has warned that writes are given up.
        @discardableResult
        func demote(_ site: World) throws -> Bool {
            let plan = try order(demotion(of: site, dryRun: true), at: site)
            try order(demotion(of: site, dryRun: false), at: site)
            return plan.warnings.contains { $0.contains("are discarded") }
        }

        func promote(_ site: World, force: Bool = false) throws {
            try order(.promoteCluster(dryRun: false, force: force), at: site)
            try until { site.openPrimary != nil }
        }

        func move(from site: World) throws {
            #expect(try !demote(site))
            try promote(other(than: site))
            try untilFollowing(site)
        }

        /// The first site shuts down cleanly, the second is promoted, and the first opens again, cut off.
        func split() throws {
            var isDown = false
            first.shutDown { isDown = true }
            try until { isDown }
            try promote(second)
            first.network.separate(first.machines, from: second.machines)
            for machine in first.machines { machine.agent.start() }
            try until { Settled.complaint(in: first) == nil && Settled.complaint(in: second) == nil }
            first.network.heal()
        }

        /// The first site has closed after a split, and an operator opens it again.
        func reopen() throws {
            try until { first.newestCommitted?.document.successorSite != nil }
            try promote(first, force: true)
        }

        func expectClosed(_ site: World) {
            #expect(
                !first.run(until: first.now + .seconds(60)) { site.openPrimary != nil }
                    && first.violation == nil)
        }
    }

    @Test func aDrillCopiesNothing() throws {
        let sites = try Sites()
        let clones = sites.first.tally.clones + sites.second.tally.clones
        try sites.move(from: sites.first)
        try sites.move(from: sites.second)
        #expect(sites.first.tally.clones + sites.second.tally.clones == clones)
        #expect(sites.first.tally.rewinds + sites.second.tally.rewinds == 0)
    }

    @Test func aPromotedSiteDoesNotTakeTheTimelineThatTheOtherTakesNext() throws {
        let sites = try Sites()
        try sites.split()
        #expect([sites.first, sites.second].map { $0.openPrimary?.postgres.position.timeline } == [2, 12])
    }

    @Test(arguments: [false, true]) func aSiteOnATwinTimelineIsWarnedAndClonedAgain(_ switchesOver: Bool)
        throws
    {
        let sites = try Sites(gap: 0)
        try sites.split()
        let lineages = [sites.first, sites.second].map { $0.newestCommitted?.document.currentLineage }
        try #require(
            lineages[0]?.timeline == lineages[1]?.timeline && lineages[0]?.switchLSN == lineages[1]?.switchLSN
        )
        if switchesOver {
            // The first site's WAL then ends before the second site's next fork, like an ancestor's.
            sites.run(for: .seconds(30))
            try sites.order(.switchover(target: nil, dryRun: false, reason: "command"), at: sites.second)
            try sites.until { sites.second.openPrimary?.postgres.position.timeline == 3 }
        }
        let clones = sites.first.tally.clones
        #expect(try sites.demote(sites.first))
        try sites.untilFollowing(sites.first)
        #expect(sites.first.tally.clones == clones + 3)
        try sites.move(from: sites.second)
    }

    @Test func aMemberThatMissedTheDemotionAndTheFailbackIsClonedAgain() throws {
        let sites = try Sites(gap: 0)
        try sites.split()
        let absent = try #require(sites.first.machines.first { !$0.postgres.isWritable })
        absent.crash()
        sites.run(for: .seconds(20))
        try sites.demote(sites.first)
        sites.run(for: .seconds(40))
        try sites.move(from: sites.second)
        absent.boot()
        try sites.until { Settled.complaint(in: sites.first) == nil }
    }

    @Test func aFailoverOfTheSourceDuringAForcedPromotionDoesNotStopIt() throws {
        let sites = try Sites(members: 2)
        let head = try #require(sites.second.machines.first { $0.agent.node?.isLeader == true })
        // The commit of the promotion waits for the disk, while Postgres follows the source's switchover.
        head.diskStalledUntil = sites.first.now + .seconds(20)
        head.agent.feed(.requested(900, .promoteCluster(dryRun: false, force: true)))
        sites.run(for: .milliseconds(200))
        head.agent.feed(.requested(901, .promoteCluster(dryRun: false, force: true)))
        try sites.order(.switchover(target: nil, dryRun: false, reason: "command"), at: sites.first)
        try sites.until(within: .seconds(15)) { head.postgres.position.timeline == 2 }
        try sites.until { sites.second.openPrimary != nil }
    }

    @Test func twoSitesThatAcceptWritesRaiseAnAlarmUntilOneIsDemoted() throws {
        let sites = try Sites()
        try sites.split()
        try sites.reopen()
        let address = try #require(sites.first.openPrimary).address
        try sites.until(within: .seconds(15)) { sites.second.hasProblem(.splitBrain, naming: address) }
        try sites.demote(sites.first)
        try sites.until(within: .seconds(30)) { !sites.second.hasProblem(.splitBrain, naming: address) }
    }

    @Test(arguments: [1, 3]) func afterADrillTheSettingKeepsTheFirstSiteClosed(_ members: Int) throws {
        let sites = try Sites(members: members)
        try sites.move(from: sites.first)
        try sites.move(from: sites.second)
        // The first site does not need to reach the second, and its last writes get no further.
        sites.first.network.separate(sites.first.machines, from: sites.second.machines)
        sites.run(for: .seconds(5))
        for machine in sites.first.machines { machine.crash() }
        try sites.promote(sites.second, force: true)
        for machine in sites.first.machines {
            machine.setSource(sites.second.login)
            machine.boot()
        }
        sites.expectClosed(sites.first)
        sites.first.network.heal()
        #expect(try sites.demote(sites.first))
        try sites.untilFollowing(sites.first)
    }

    @Test func aSiteThatHasAlwaysHadTheSettingStaysClosedBesideItsSuccessor() throws {
        let sites = try Sites()
        try sites.move(from: sites.first)
        // The second site's last writes get no further.
        sites.first.network.separate(sites.first.machines, from: sites.second.machines)
        sites.run(for: .seconds(5))
        for machine in sites.second.machines { machine.crash() }
        sites.first.network.heal()
        try sites.promote(sites.first, force: true)
        for machine in sites.second.machines { machine.boot() }
        sites.expectClosed(sites.second)
        #expect(try sites.demote(sites.second))
        try sites.untilFollowing(sites.second)
        try sites.move(from: sites.first)
    }

    @Test(arguments: [1, 3]) func aLostSiteNeverOpensBesideItsPromotedFollower(_ members: Int) throws {
        let sites = try Sites(members: members)
        for machine in sites.first.machines { machine.crash() }
        try sites.promote(sites.second, force: true)
        #expect(sites.second.hasProblem(.commitsLost, naming: "pg_wal"))
        for machine in sites.first.machines { machine.boot() }
        sites.expectClosed(sites.first)
        // It has recorded the promotion, so it needs no second notice.
        sites.first.network.separate(sites.first.machines, from: sites.second.machines)
        for machine in sites.first.machines { machine.crash() }
        for machine in sites.first.machines { machine.boot() }
        sites.expectClosed(sites.first)
        try sites.order(.promoteCluster(dryRun: false, force: false), at: sites.first, expecting: .refused)
        sites.first.network.heal()
        try sites.demote(sites.first)
        try sites.untilFollowing(sites.first)
        try sites.move(from: sites.second)
    }

    @Test func aFollowerIsRecordedBeforeItHasData() throws {
        let first = Cluster(1) { ($0.hasSecondSite, $0.cloneTime) = (true, .seconds(5)) }.world
        try #require(first.run(until: first.now + .seconds(60)) { first.openPrimary != nil })
        first.run(until: first.now + .seconds(5))
        let second = first.addSecondSite(members: 1)
        var hasStreamed = false
        let isRecorded = first.run(until: first.now + .seconds(60)) {
            hasStreamed = second.machines[0].postgres.server?.receiver != nil
            return hasStreamed || first.newestCommitted?.document.followers.isEmpty == false
        }
        #expect(isRecorded && !hasStreamed)
    }

    @Test func aSiteOpensWhileItsFollowerIsSilentAndClosesWhenItHearsOfThePromotion() throws {
        let sites = try Sites()
        sites.first.network.separate(sites.first.machines, from: sites.second.machines)
        for machine in sites.first.machines { machine.crash() }
        try sites.promote(sites.second, force: true)
        for machine in sites.first.machines { machine.boot() }
        try sites.until(within: .seconds(30)) { sites.first.openPrimary != nil }
        sites.first.network.heal()
        try sites.until(within: .seconds(7)) { sites.first.openPrimary == nil }
        sites.expectClosed(sites.first)
        #expect(!sites.first.machines.contains { $0.postgres.isWritable })
        #expect(sites.first.hasProblem(.commitsLost, naming: "pg_wal"))
        try sites.order(.forceFailover(target: nil, nil), at: sites.first, expecting: .refused)
    }

    @Test func anOrdinaryFailoverDoesNotWaitForASilentFollower() throws {
        let sites = try Sites()
        for machine in sites.second.machines { machine.crash() }
        try #require(sites.first.openPrimary).crash()
        try sites.until(within: .seconds(8)) { sites.first.openPrimary != nil }
    }

    @Test(arguments: [false, true]) func aCopyLeavesItsSourceOpenAndRaisesNoAlarm(_ isAfterDrill: Bool) throws
    {
        let sites = try Sites()
        if isAfterDrill { for site in [sites.first, sites.second] { try sites.move(from: site) } }
        try sites.order(.promoteCluster(dryRun: false, force: false, asCopy: true), at: sites.second)
        try sites.until { sites.second.openPrimary != nil }
        let hasNoticed = sites.first.run(until: sites.first.now + .seconds(30)) {
            sites.first.openPrimary == nil
                || [sites.first, sites.second].contains { $0.hasProblem(.splitBrain, naming: "") }
        }
        #expect(!hasNoticed && !sites.second.hasProblem(.commitsLost, naming: "WAL"))
    }

    @Test func aFormerSourceThatIsStartedAgainDoesNotKeepThePromotedSiteClosed() throws {
        let sites = try Sites()
        try sites.split()
        try sites.reopen()
        for machine in sites.second.machines { machine.crash() }
        for machine in sites.second.machines { machine.boot() }
        try sites.until { sites.second.openPrimary != nil }
    }

    @Test func aSettingThatWasRemovedAfterThePromotionKeepsTheSiteClosedWhenItIsBack() throws {
        let sites = try Sites(members: 1)
        try sites.move(from: sites.first)
        let machine = sites.second.machines[0]
        for login in [nil, sites.first.login] {
            sites.run(for: .seconds(30))
            machine.crash()
            machine.setSource(login)
            machine.boot()
        }
        sites.expectClosed(sites.second)
    }

    @Test func aDemotionIsRefusedWhenTheSourceWasPromotedAfterItsPlan() throws {
        let sites = try Sites()
        #expect(
            try sites.order(sites.demotion(of: sites.first, dryRun: true), at: sites.first).warnings.isEmpty)
        try sites.promote(sites.second, force: true)
        let refusal = try sites.order(
            sites.demotion(of: sites.first, dryRun: false), at: sites.first, expecting: .refused)
        #expect(refusal.reason?.contains("are discarded") == true)
    }

    @Test func aSiteIsNotDemotedForItsOwnPrimaryUnderAnotherName() throws {
        let sites = try Sites(members: 1)
        var login = sites.first.login
        login.hosts[0].port += 1
        let refusal = try sites.order(
            .demoteCluster(source: login, dryRun: true), at: sites.first, expecting: .refused)
        #expect(refusal.reason?.contains("this cluster's own primary") == true)
    }
}

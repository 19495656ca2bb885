import Consensus
import Supervision

/// Promotes and demotes two sites in any order, also in the wrong one, while each site has its own faults.
final class SiteOperator {
    private enum Action: CaseIterable {
        case promote, force, demote, separate
        /// `cluster demote` at one site, and then `cluster promote` at the other.
        case drill
        /// One site is shut down cleanly, the other is promoted, and the first starts again.
        case shutDown
        /// One site loses power, the other is promoted by force, and the first returns.
        case disaster
    }

    /// Both sites may accept writes for this long before an alarm must say so.
    private static let alarmLimit = Duration.seconds(40)

    private let sites: [World]
    private let faults: [Faults]
    private let judge: SiteChecker
    private var random: SeededRandom
    /// The domains of the sites at which `cluster demote` runs now.
    private var demoting: [String] = []
    /// The agents of both sites' primaries, and since when they have been able to reach each other.
    private var split: (agents: [BootNonce], since: WorldTime)?
    private var actions = 0

    private var first: World { sites[0] }
    /// The operator's actions, and the faults at the second site.
    var count: Int { actions + faults[1].count }

    init(_ world: World, _ own: Faults, judgedBy judge: SiteChecker) {
        random = SeededRandom(seed: world.seed ^ 0x4F50_4552_4154)
        let second = world.addSecondSite(
            members: random.chance(0.3) ? 1 : world.options.members, alsoJudgedBy: [judge])
        (sites, faults, self.judge) = ([world, second], [own, Faults(second)], judge)
    }

    func begin() {
        faults[1].begin()
        later(.seconds(30), actSoon)
        watchForSplitBrain()
    }

    private func later(_ delay: Duration, _ action: @escaping () -> Void) {
        first.schedule.add(after: delay, for: nil) { [self] in if first.troubles { action() } }
    }

    private func other(than site: World) -> World { site === first ? sites[1] : first }

    private func actSoon() {
        later(.seconds(3) + random.duration(upTo: .seconds(30))) { [self] in
            let action = (Action.allCases + [.drill, .demote]).randomElement(using: &random) ?? .drill
            // Whole procedures mostly begin where they should, and single commands anywhere.
            let isProcedure = [.drill, .shutDown, .disaster].contains(action) && random.chance(0.8)
            let writing = sites.filter { $0.openPrimary != nil }
            let site =
                (isProcedure && !writing.isEmpty ? writing : sites).randomElement(using: &random) ?? first
            actions += 1
            first.note("the operator: \(action) at \(site.domain)")
            perform(action, at: site, then: actSoon)
        }
    }

    private func perform(_ action: Action, at site: World, then next: @escaping () -> Void) {
        let other = other(than: site)
        switch action {
        case .promote: promote(site, force: false)
        case .force: promote(site, force: true)
        case .demote: demote(site)
        case .separate:
            site.network.separate(site.machines, from: other.machines)
            later(faults[0].spell()) { site.network.separate(site.machines, from: other.machines, false) }
        case .drill: return demote(site) { [self] in promote(other, force: false, then: next) }
        case .shutDown:
            return site.shutDown { [self] in
                promote(other, force: false) { [self] in later(.seconds(3)) { [self] in start(site, next) } }
            }
        case .disaster: return lose(site, then: next)
        }
        next()
    }

    private func start(_ site: World, _ next: () -> Void) {
        for machine in site.machines { machine.hardware.isAlive ? machine.agent.start() : machine.boot() }
        next()
    }

    /// Half of the time the operator follows the manual, and sets `standby_source` before the site returns.
    private func lose(_ site: World, then next: @escaping () -> Void) {
        for machine in site.machines { machine.crash() }
        if random.chance(0.5), site.machines.allSatisfy({ $0.settings.source == nil }) {
            for machine in site.machines { machine.setSource(other(than: site).login) }
            let states = site.machines.compactMap { $0.agent.durable.hard.accepted?.document }
            judge[site].mustStayClosed = states.allSatisfy { $0.source == nil && $0.demotion == nil }
        }
        promote(other(than: site), force: true) { [self] in
            later(faults[0].spell()) { [self] in start(site, next) }
        }
    }

    // MARK: the commands

    /// Like the command line, this shows the warnings of a dry run first.
    private func promote(_ site: World, force: Bool, then next: @escaping () -> Void = {}) {
        site.insist(on: .promoteCluster(dryRun: true, force: force)) { [self] plan in
            guard let plan, plan.verdict == .accepted else { return next() }
            noteWarnings(of: plan, promoting: site)
            if force { judge[site].isForced = true }
            site.insist(on: .promoteCluster(dryRun: false, force: force)) { [self] answer in
                if let answer { noteWarnings(of: answer, promoting: site) }
                next()
            }
        }
    }

    /// A site that is demoted already can't warn any more, so the promotion's warning counts for it.
    private func noteWarnings(of answer: CommandAnswer, promoting site: World) {
        let other = other(than: site)
        guard !answer.warnings.isEmpty, site.newestCommitted?.document.source != nil,
            demoting.contains(other.domain) || other.newestCommitted?.document.demotion != nil
        else { return }
        judge[other].isLossAnnounced = true
    }

    private func demote(_ site: World, then next: @escaping () -> Void = {}) {
        guard !demoting.contains(site.domain) else { return next() }
        if site.newestCommitted?.document.demotion == nil { judge[site].isLossAnnounced = false }
        demoting.append(site.domain)
        let login = other(than: site).login
        let end = { [self] in
            demoting.removeAll { $0 == site.domain }
            next()
        }
        site.insist(on: .demoteCluster(source: login, dryRun: true)) { [self] plan in
            guard let plan, plan.verdict == .accepted else { return end() }
            let words = plan.warnings.flatMap { $0.split { !$0.isLetter } }
            if words.contains("discarded") { judge[site].isLossAnnounced = true }
            site.insist(on: .demoteCluster(source: login, dryRun: false)) { _ in end() }
        }
    }

    // MARK: judging

    /// I40: of two sites that accept writes and can reach each other, one that the other has followed closes.
    /// If an operator has reopened that site, an alarm is raised instead.
    private func watchForSplitBrain() {
        later(.seconds(1)) { [self] in
            watchForSplitBrain()
            let primaries = sites.compactMap(\.openPrimary)
            guard primaries.count == 2,
                first.network.connects(primaries[0].index, primaries[1].index, .replication)
            else { return split = nil }
            let agents = primaries.map(\.agent.nonce)
            if split?.agents != agents { split = (agents, first.now) }
            guard let since = split?.since, first.now - since > Self.alarmLimit else { return }
            if let source = sites.first(where: { $0.newestCommitted?.document.followers.isEmpty == false }) {
                return first.fail(judge.name, "\(source.domain) stays open beside its promoted follower")
            }
            if sites.contains(where: {
                $0.hasProblem(.splitBrain, naming: other(than: $0).openPrimary?.address ?? "")
            }) {
                return split = nil
            }
            first.fail(judge.name, "both sites have accepted writes since \(since), and no alarm says so")
        }
    }

    /// I29: once the faults are over, the manual's commands leave one site that writes and one that follows.
    /// The site that writes then holds all that it owes.
    func recover() {
        for each in faults { each.end() }
        let deadline = first.now + Simulation.recoveryLimit * 3
        var complaint: String? = "the sites were not looked at"
        while complaint != nil, first.now < deadline, first.violation == nil, !first.isExhausted {
            // An agent that was told to stop may have exited only now.
            for machine in sites.flatMap(\.machines) { machine.agent.start() }
            first.run(until: first.now + .seconds(15))
            let writer = sites.first { $0.openPrimary != nil }
            complaint =
                writer.map { Settled.complaint(in: $0) ?? other(than: $0).complaint(following: $0) }
                ?? "no site accepts writes"
            if complaint != nil { repair(writer) }
            if complaint == nil, let writer, let log = writer.openPrimary?.postgres.directory?.log,
                let lost = judge.missing(of: writer, in: [log])
            {
                first.fail(judge.name, "the writes up to \(lost) are gone")
            }
        }
        if let complaint, !first.isExhausted { first.fail("I29 liveness", complaint) }
    }

    private func repair(_ writer: World?) {
        guard let writer else { return open() }
        let site = other(than: writer)
        guard site.newestCommitted?.document.refusesWrites == true else { return demote(site) }
        // The source has lost WAL in a failover, and the standby cluster waits for an operator.
        for machine in site.machines {
            guard let node = machine.agent.node, node.isLeader,
                let failure = node.status(at: machine.now).source?.failure,
                failure.split(separator: " ").contains("reinit")
            else { continue }
            site.insist(on: .reinitialize(machine.id)) { _ in }
        }
    }

    /// A site that has its own data goes before one that follows it.
    private func open() {
        let own = sites.filter { $0.newestCommitted?.document.followsSource == false }
        guard let site = (own.isEmpty ? sites : own).randomElement(using: &random) else { return }
        guard let document = site.newestCommitted?.document, !document.refusesWrites,
            document.successorSite == nil
        else { return promote(site, force: true) }
        guard site.machines.contains(where: { $0.agent.node?.decision.rule == "unfollowed-source" }) else {
            return
        }
        judge[site].mustStayClosed = false
        for machine in site.machines {
            machine.setSource(nil)
            machine.agent.die()
            machine.agent.start()
        }
    }
}

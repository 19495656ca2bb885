public import Consensus
public import Supervision

/// A cluster in a quiet world, for directed tests: ten lines that say what happens and what must come of it.
///
/// Every run is judged by all checkers, as a swarm is; `violation` must stay nil.
public final class Cluster {
    let world: World

    public init(
        _ members: Int, lease: Duration = .seconds(5), seed: UInt64 = 1,
        options change: (inout Options) -> Void = { _ in }
    ) {
        var options = Options.calm(members, lease: lease)
        change(&options)
        world = World(seed: seed, options: options, trace: Trace(tailLimit: 200))
        for machine in world.machines { machine.boot() }
        if options.hasSource { world.addMachine(Machine.sourceName, founders: nil).startAsSource() }
    }

    /// The machines are there, but nobody has switched them on.
    public static func cold(_ members: Int, seed: UInt64 = 1) -> Cluster {
        Cluster(cold: members, seed: seed)
    }

    private init(cold members: Int, seed: UInt64) {
        world = World(seed: seed, options: .calm(members), trace: Trace(tailLimit: 200))
    }

    public var violation: Violation? { world.violation }
    public var traceTail: String { world.trace.newest.joined(separator: "\n") }
    public var now: WorldTime { world.now }

    // MARK: time

    public func run(for time: Duration) { world.run(until: world.now + time) }

    /// Lets time pass until the condition holds.
    ///
    /// - Returns: how long it took; nil when it did not come to pass within `limit`.
    @discardableResult
    public func run(within limit: Duration, until condition: (Cluster) -> Bool) -> Duration? {
        let start = world.now
        let reached = world.run(until: start + limit) { condition(self) }
        return reached ? world.now - start : nil
    }

    // MARK: what can be seen

    /// Whose Postgres takes writes from clients; nil when nobody's or when several do.
    public var primary: MemberID? {
        let writable = world.machines.filter { $0.postgres.canAcknowledge && !$0.isSource }
        return writable.count == 1 ? writable[0].id : nil
    }

    public var acknowledgedWrites: Int { world.clients.acknowledged }
    public var document: ClusterDocument? { world.newestCommitted?.document }
    public func document(of member: MemberID) -> ClusterDocument? { node(member)?.document }
    public func dataState(_ member: MemberID) -> DataState? { node(member)?.dataState }
    /// A bootstrap proposal is on its disk.
    public func hasAgreedToFound(_ member: MemberID) -> Bool { machine(member).agent.durable.grant != nil }
    public func leads(_ member: MemberID) -> Bool { node(member)?.isLeader ?? false }
    public func rule(_ member: MemberID) -> String? { node(member)?.decision.rule }
    /// What the member is waiting for, in words.
    public func reason(_ member: MemberID) -> String? { node(member)?.decision.reason }
    /// What `matriarch explain` says there; nil when its agent does not run.
    public func explanation(by member: MemberID) -> ClusterExplanation? {
        machine(member).agent.node?.explanation(at: machine(member).now)
    }
    public func isPostgresAlive(_ member: MemberID) -> Bool { machine(member).postgres.isAlive }
    /// A rewind has begun to change its data and has not come to its end.
    public func isTorn(_ member: MemberID) -> Bool { machine(member).postgres.directory?.isTorn ?? false }
    public func timeline(_ member: MemberID) -> Timeline { machine(member).postgres.position.timeline }
    public func systemIdentifier(_ member: MemberID) -> UInt64? {
        machine(member).postgres.directory?.systemIdentifier
    }

    private func node(_ member: MemberID) -> Node? { machine(member).agent.node }

    /// Whether the member streams from the primary and counts as a valid standby.
    public func follows(_ member: MemberID) -> Bool {
        world.isFollowing(machine(member))
    }

    /// The member from which its Postgres streams WAL at the moment.
    public func source(of member: MemberID) -> MemberID? {
        machine(member).postgres.server?.receiver.map { world.network.machines[$0.source].id }
    }

    /// There is one primary, every other running member follows it, and clients get through everywhere.
    public var isWhole: Bool { Settled.complaint(in: world) == nil }

    /// What is missing for the cluster to be whole; nil when nothing is.
    public var complaint: String? { Settled.complaint(in: world) }

    /// The acknowledged writes that promotions have thrown away so far.
    public var lostWrites: Int { world.tally.lostWrites }

    /// Why a primary opened last, as its own event says.
    public var lastCause: EventRecord.TakeoverCause? { world.tally.lastCause }

    /// How often a data directory was cloned, and how often it was rewound.
    public var clones: Int { world.tally.clones }
    public var clonesOfStandbys: Int { world.tally.clonesOfStandbys }
    public var clonesAtOnce: Int { world.tally.clonesAtOnce }
    public var rewinds: Int { world.tally.rewinds }

    /// How long clients went without any acknowledged write, at worst, since it was last forgotten.
    public var longestGap: Duration { world.clients.longestGap }
    public func forgetGaps() { world.clients.forgetGaps() }

    /// The newest term that any running member knows.
    public var highestTerm: Term {
        world.machines.compactMap { $0.agent.node?.term }.max() ?? 0
    }

    func machine(_ member: MemberID) -> Machine {
        guard let machine = world.machine(member) else { fatalError("there is no machine \(member)") }
        return machine
    }

    // MARK: trouble

    public func boot(_ member: MemberID) { machine(member).boot() }
    public func crash(_ member: MemberID) { machine(member).crash() }
    /// A copy boots at the member's address, while the original's primary runs on unheard.
    public func replaceByCopy(_ member: MemberID) { machine(member).replaceByCopy() }
    /// The machine is down: when it boots, its disk is what it was at `copy`.
    func putBack(_ member: MemberID, to copy: Machine.DiskCopy, _ part: Machine.Part) {
        machine(member).putBack(copy, part)
    }
    public func killAgent(_ member: MemberID) { machine(member).agent.die() }
    public func startAgent(_ member: MemberID) { machine(member).agent.start() }
    public func killPostmaster(_ member: MemberID) { machine(member).postgres.kill() }
    public func killGuard(_ member: MemberID) {
        let machine = machine(member)
        machine.guardian.die()
        world.schedule.add(after: .milliseconds(300), for: machine.hardware) { machine.guardian.start() }
    }
    /// Nobody new gets in; the sessions that are there go on.
    public func hangPostmaster(_ member: MemberID) { machine(member).postgres.hangs = true }
    public func hangStorage(_ member: MemberID, _ hangs: Bool = true) {
        machine(member).doesStorageHang = hangs
    }
    public func fillDisk(_ member: MemberID) { machine(member).fillDisk() }
    public func makeRoom(_ member: MemberID) { machine(member).isDiskFull = false }
    public func pauseAgent(_ member: MemberID) { machine(member).agent.process.pause() }
    public func continueAgent(_ member: MemberID) { world.schedule.resume(machine(member).agent.process) }

    public func isolate(_ member: MemberID) {
        cutFrom(member)
        cutTo(member)
    }

    /// Nothing that the member sends arrives.
    public func cutFrom(_ member: MemberID) {
        for other in others(than: member) { world.network.cut(machine(member).index, other.index) }
    }

    /// Nothing that is sent to the member arrives.
    public func cutTo(_ member: MemberID) {
        for other in others(than: member) { world.network.cut(other.index, machine(member).index) }
    }

    public func cut(_ from: MemberID, _ to: MemberID) {
        world.network.cut(machine(from).index, machine(to).index)
    }

    /// Takes one cut of this direction away.
    public func repair(_ from: MemberID, _ to: MemberID) {
        world.network.repair(machine(from).index, machine(to).index)
    }

    /// Every message takes so much longer, each way, and is lost so often.
    public func weather(slower: Duration = .zero, loss: Double = 0) {
        world.network.storm(slower)
        world.network.weather.loss = loss
    }

    public func heal() { world.network.heal() }

    /// Every message from now on comes twice, the second time up to `late` later.
    public func duplicateMessages(late: Duration) {
        world.network.weather.duplication = 1
        world.network.weather.lateness = late
    }

    private func others(than member: MemberID) -> [Machine] { world.machines.filter { $0.id != member } }

    /// A new machine that asks to join; a foreign one brings a database of another cluster.
    public func join(_ member: MemberID, region: String? = nil, isForeign: Bool = false) {
        let machine = world.addMachine(member, founders: nil, region: region)
        if isForeign { machine.bringForeignData() }
        boot(member)
    }

    /// An empty machine takes the member's place under its name and address.
    public func replace(_ member: MemberID) { machine(member).replace() }
    public func move(_ member: MemberID, to address: String) { machine(member).move(to: address) }

    // MARK: people

    public func ask(_ command: Command, of member: MemberID) { world.ask(command, of: machine(member)) }

    /// Forces a failover, whatever data it may lose.
    public func forceFailover(to target: MemberID? = nil, at member: MemberID) {
        ask(.forceFailover(target: target, .simulated), of: member)
    }

    public func forceQuorum(in region: String? = nil, at member: MemberID) {
        ask(.forceQuorum(region: region, missing: nil, .simulated), of: member)
    }

    public func switchover(to target: MemberID?, at member: MemberID) {
        ask(.switchover(target: target, dryRun: false, reason: "command"), of: member)
    }

    public func moveLeadership(to region: String, target: MemberID? = nil, at member: MemberID) {
        ask(.switchover(target: target, region: region, dryRun: false, reason: "command"), of: member)
    }

    /// Nothing passes between the region and the others.
    public func cutOff(_ region: String) {
        for one in world.machines where one.isIn(region) {
            for other in world.machines where !other.isIn(region) {
                world.network.cut(one.index, other.index)
                world.network.cut(other.index, one.index)
            }
        }
    }

    /// The next promotion, whoever's it is, ends in a crash after its timeline was begun.
    public func spoilNextPromotion() { world.spoilsNextPromotion = true }
}

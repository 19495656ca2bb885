import Consensus
import Supervision

/// A cluster and everything around it, driven by one seed: the only place where simulated time passes.
///
/// Nothing in it depends on anything outside: the same seed and options give the same run, in every process.
///
/// A second site, or a set of cloned machines, is a world beside the main one. It shares the time, the
/// network, the WAL and the clients, and has its own machines and checkers.
final class World {
    let seed: UInt64
    let options: Options
    let schedule: Schedule
    var random: SeededRandom
    let network: Network
    let wal: WriteAheadLog
    /// The world that this one stands beside; nil in the main world.
    unowned let main: World?
    /// The worlds that stand beside this one.
    private(set) var neighbours: [World] = []
    /// The machines' addresses end with this name.
    let domain: String
    /// The first branch of the data that each pg_upgrade made, by its system identifier.
    var upgraded: [UInt64: Int] = [:]
    var archive: Archive
    private(set) var machines: [Machine] = []
    let clients: Clients
    private var checkers: [any Checker]
    /// Which checkers are shown what, by kind of observation.
    private let audience: [[Int]]
    private(set) var violation: Violation?
    /// False once the faults are over and everything must come right by itself.
    var troubles = true
    let trace: Trace
    /// Stops the run after this many events.
    var stepLimit: UInt64?
    var tally = Tally()
    /// Set while somebody wants to know what the cluster costs.
    var meter: Meter?
    /// Nil unless the run is asked for its digest.
    var digest: StepDigest?
    /// The next promotion ends in a crash once its timeline is begun.
    var spoilsNextPromotion = false
    /// An operator has promoted the second site by force, and so given up what only the cluster has.
    var isSourceForced = false
    /// Somebody has asked for a new secret. Until then all links come about.
    var hasRotatedSecret = false
    /// Each record that set the password of the replication role, oldest first.
    var passwordChanges: [(log: Log, password: String)] = []
    /// The newest document that anybody is known to have committed.
    private(set) var newestCommitted: Entry<ClusterDocument>?
    private var nextRequest: RequestID = 1
    private var asked: [RequestID: (CommandAnswer) -> Void] = [:]

    init(
        seed: UInt64, options: Options, trace: Trace = Trace(),
        checkers: [any Checker] = Checkers.all(), beside main: World? = nil, domain: String = "herd"
    ) {
        self.seed = seed
        self.options = options
        self.trace = trace
        random = SeededRandom(seed: seed)
        (self.main, self.domain) = (main, domain)
        schedule = main?.schedule ?? Schedule()
        network = main?.network ?? Network(options.weather)
        wal = main?.wal ?? WriteAheadLog()
        archive = Archive(options)
        clients = main?.clients ?? Clients(options, seed: seed)
        self.checkers = checkers
        audience = Sight.allCases.map { sight in
            checkers.indices.filter { checkers[$0].sights.contains(sight) }
        }
        // All machines get the same setting; those in another region still do not bootstrap.
        let founders = options.members - options.elsewhere
        for number in 0..<options.members { addMachine(World.names[number], founders: founders) }
        if options.members > 0 { clients.begin(self) }
        main?.neighbours.append(self)
    }

    static let names = "abcdefghijklmnopqrstuvwxyz".map { MemberID(String($0)) }

    var now: WorldTime { schedule.now }

    var isExhausted: Bool { stepLimit.map { schedule.happened >= $0 } ?? false }

    // MARK: machines

    @discardableResult
    func addMachine(_ id: MemberID, founders: Int?, region: String? = nil) -> Machine {
        let drift = options.clockDrift == 0 ? 0 : Int64.random(in: -1000...1000, using: &random)
        let machine = Machine(
            self, index: network.machines.count,
            settings: settings(of: id, founders: founders, region: region),
            clockDrift: options.wrongClocks[id] ?? max(-options.clockDrift, min(options.clockDrift, drift)))
        add(machine)
        return machine
    }

    func add(_ machine: Machine) {
        machines.append(machine)
        network.plugIn(machine)
    }

    private func settings(of id: MemberID, founders: Int?, region: String?) -> NodeSettings {
        let isLast = id == World.names[options.members - 1]
        let isElsewhere = World.names.prefix(options.members).suffix(options.elsewhere).contains(id)
        var member = Member(
            id: id, instance: freshInstance(of: id), address: "\(id.name).\(domain)",
            region: region ?? (isElsewhere ? "north" : "home"),
            kind: options.witness && isLast ? .witness : .data)
        (member.tags, member.zone) = (options.tags[id] ?? [], options.zones[id])
        if options.proxyMembers.contains(id) { member.becomeProxy() }
        let seeds = World.names.prefix(options.members).map {
            PeerAddress(
                member: nil, host: machine($0)?.settings.member.address ?? "\($0.name).\(domain)", port: 5501)
        }
        var settings = NodeSettings(
            member: member, clusterName: "herd", seeds: seeds, bootstrapExpect: founders,
            primaryRegion: "home",
            lease: options.lease, heartbeat: nil, maximumLagOnFailover: options.maximumLag,
            coldStartWait: options.coldStartWait, stopTimeout: .seconds(60),
            credentials: Credentials(
                operatorRole: "operator", operatorPassword: "o", adminRole: "admin",
                replicationRole: "replication", replicationPassword: "r"),
            agentVersion: "1")
        settings.source = options.hasSource ? Machine.sourceLogin : nil
        settings.timelineGap = options.timelineGap
        settings.deadMemberRemoval = options.deadMemberRemoval
        (settings.freshKey, settings.initial.tls) = ("key of \(id)", options.beginsWithTLS)
        (settings.drainTimeout, settings.initial.keepsSessions) = (
            options.drainTimeout, options.keepsSessions
        )
        settings.hangFailover = options.hangFailover
        if let timeout = options.hangTimeout { settings.hangTimeout = timeout }
        settings.initial.mode = options.synchronousMode
        settings.initial.suspendsPrimary = options.suspendsPrimary
        settings.syncDrop = options.syncDrop
        settings.cascadesByRegion = options.hasRelays
        settings.synchronousRegions = options.countsFarCopies ? ["north"] : []
        return settings
    }

    func freshInstance(of id: MemberID) -> StateDirectoryID {
        "\(id.name)-\(String(random.next(), radix: 36))"
    }

    func rehost(_ machine: Machine, at address: String) {
        let former = machine.settings.member.address
        network.rehost(machine, at: address)
        for other in machines { other.learnSeed(former, isNow: address) }
    }

    func machine(at host: String) -> Machine? { network.machine(at: host) }
    func machine(_ id: MemberID) -> Machine? { machines.first { $0.id == id } }

    // MARK: messages

    /// Sends an envelope on a link of the sender's own, or as an answer on the link that the peer's agent
    /// opened in its life `channelLife`.
    func transmit(_ envelope: PeerMessage, from: Machine, to: Machine, on channelLife: Int?) {
        // The link between two agents of one name is refused, which `Agent.meetNamesakes` models.
        guard from.id != to.id else { return }
        let letter = Letter(envelope)
        observe(.sent(from, letter, to: to))
        if meter != nil { meter?.sent[from.index] += 1 }
        if network.isCut(from.index, to.index, .agents) || !from.sharesSecret(with: to) { return }
        if let channelLife, to.agent.process.life != channelLife { return }
        let sender = from.agent.sender
        let senderLife = from.agent.process.life
        var origin = from.linkOrigin
        for delay in network.deliveries(from.index, to.index, &random) {
            schedule.add(after: delay, for: to.agent.process) { [self] in
                if to.world === self { observe(.delivered(to, letter, from: from)) }
                if meter != nil { meter?.received[to.index] += 1 }
                origin.links = to.agent.links(to: sender)
                if channelLife != nil {
                    to.agent.feed(.received(letter.envelope, from: sender, channel: nil, origin: origin))
                } else {
                    to.agent.receive(letter.envelope, from: sender, at: origin, of: from, life: senderLife)
                }
            }
        }
    }

    // MARK: people

    /// A person or a signal asks something of one node; the answer may never come.
    func ask(_ command: Command, of machine: Machine, _ answer: @escaping (CommandAnswer) -> Void = { _ in })
    {
        let request = nextRequest
        nextRequest += 1
        asked[request] = answer
        note(machine, "asked: \(command)")
        schedule.add(after: .milliseconds(1), for: machine.agent.process) {
            machine.agent.feed(.requested(request, command))
        }
    }

    func answered(_ request: RequestID, _ answer: CommandAnswer, by machine: Machine) {
        note(machine, "answers: \(answer.verdict) \(answer.reason ?? "")")
        asked.removeValue(forKey: request)?(answer)
    }

    // MARK: judging

    /// Figures of a run that say how much it tried.
    struct Tally {
        var promotions = 0
        var lostWrites = 0
        var clones = 0
        var clonesOfStandbys = 0
        /// The most that were under way at one time.
        var clonesAtOnce = 0
        var rewinds = 0
        var suspensions = 0
        var wakings = 0
        var upgrades = 0
        var rollbacks = 0
        /// Machines whose disk was put back to an older copy.
        var putBacks = 0
        /// Why a primary opened last, as its own event says.
        var lastCause: EventRecord.TakeoverCause?
        /// The events that tell of an alarm or of downtime.
        var told: [EventRecord] = []
    }

    func observe(_ seen: Observation) {
        if case .persisting(_, let state) = seen, let entry = state.hard.committed,
            entry.version > newestCommitted?.version ?? .none
        {
            newestCommitted = entry
        }
        if case .recorded(_, let event) = seen, let cause = event.cause { tally.lastCause = cause }
        if case .recorded(_, let event) = seen, event.alarm != nil || event.outage != nil {
            tally.told.append(event)
        }
        guard violation == nil else { return }
        for index in audience[seen.sight.rawValue] {
            if let complaint = checkers[index].observe(seen, in: self) {
                return fail(checkers[index].name, complaint)
            }
        }
    }

    /// Whether the protocol promises to bear this machine's going back: the cluster is whole, a majority is
    /// left without it, another voter holds what may not be lost, and every other member has seen how far it
    /// had got. A member that never heard of a vote can't miss it.
    func bears(_ machine: Machine, goingBackTo copy: Machine.DiskCopy) -> Bool {
        guard Settled.complaint(in: self) == nil, let document = newestCommitted?.document,
            !document.voters.isJoint, document.voters.current.count >= 3,
            copy.state.instance == machine.agent.durable.instance, copy.state.hard.committed != nil,
            document.durability.allowsLoss || document.commitHolders[0].members != [machine.id]
        else { return false }
        // Only an operator can readmit a member that starts over at another address than the one on record.
        guard document.member(machine.id)?.address == machine.settings.member.address else { return false }
        // Only a member that is unchanged since the copy can tell it; if it knew none, it can't be told.
        let isKnown = copy.state.hard.accepted?.document.members.contains { then in
            then.id != machine.id && document.member(then.id)?.instance == then.instance
                && document.member(then.id)?.address == then.address
        }
        if isKnown != true { return false }
        let end = machine.postgres.position.lsn
        let isCovered = document.voters.current.contains { voter in
            guard voter != machine.id, let other = self.machine(voter) else { return false }
            return other.postgres.position.lsn.behind(end) <= options.maximumLag / 2
        }
        return isCovered
            && document.members.allSatisfy { member in
                guard member.id != machine.id else { return true }
                guard let other = self.machine(member.id), other.agent.process.isRunning,
                    let seen = other.agent.node?.highestSeenSequence(of: machine.id)
                else { return false }
                return !other.isRolledBack && seen >= machine.agent.durable.sequence
            }
    }

    /// A member that has seen further may have forgotten it in a crash: what no member remembers is
    /// not missed (protocol: Rolled back).
    func forgetRollbacks() {
        for machine in machines where machine.isRolledBack {
            let durable = machine.agent.durable
            let began = machine.agent.node?.stateSequence.began ?? durable.sequence
            let isRemembered = machines.contains { other in
                guard other !== machine else { return false }
                if let node = other.agent.node {
                    return node.highestSeenSequence(of: machine.id) ?? 0 > began
                }
                return other.agent.durable.witnesses.contains {
                    $0.member == machine.id && $0.instance == durable.instance && $0.reached > began
                }
            }
            if !isRemembered { machine.isRolledBack = false }
        }
    }

    /// An operator gave it up, with all that it may still do, and it has not heard of that yet.
    func isLeftBehind(_ machine: Machine) -> Bool {
        guard let newestCommitted else { return false }
        return machine.generation < Generation(of: newestCommitted.version.term)
    }

    func fail(_ checker: String, _ complaint: String) {
        if let main { return main.fail(checker, "in \(domain): \(complaint)") }
        guard violation == nil else { return }
        violation = Violation(seed: seed, at: now, checker: checker, complaint: complaint)
        trace.line(now, "world", "", "VIOLATION", "\(checker): \(complaint)", "")
    }

    func writersMayHaveChanged(_ machine: Machine) {
        // While its guard allows a primary by a lease from before, the machine may start one again.
        if !machine.postgres.mightAcknowledge, machine.hardware.isRunning,
            machine.guardian.process.isRunning, !machine.guardian.allowsPrimary
        {
            machine.isExcused = machine.hasWrongClock
        }
        observe(.writersChanged)
    }

    // MARK: time

    /// Lets things happen until `limit`, until something is found wrong, or until `condition` holds.
    ///
    /// - Returns: whether the condition holds.
    @discardableResult
    func run(until limit: WorldTime, _ condition: () -> Bool = { false }) -> Bool {
        while violation == nil, !isExhausted {
            if condition() { return true }
            let (due, action) = schedule.advance(to: limit)
            if !due { return condition() }
            action?()
        }
        return false
    }

    // MARK: the trace

    func note(_ machine: Machine, _ text: @autoclosure () -> String) {
        guard trace.isOn else { return }
        trace.line(now, machine.label, machine.agent.node.map(Describe.role) ?? "-", "·", text(), "")
    }

    func note(_ text: @autoclosure () -> String) {
        if trace.isOn { trace.line(now, "world", "", "·", text(), "") }
    }

    func traceStep(_ machine: Machine, _ event: NodeEvent, _ effects: [NodeEffect]) {
        guard trace.isOn, let node = machine.agent.node else { return }
        for text in effects.compactMap(Describe.effect) {
            trace.line(
                now, machine.label, Describe.role(node), Describe.event(event), text,
                node.status(at: machine.now).rule)
        }
    }
}

public import Consensus

/// The state machine of one cluster member. It holds the member's Raft state, the cluster document (the
/// shared state that Raft replicates), and the rules that decide what the agent does next.
///
/// The daemon feeds a node real events, and the simulator feeds the same code simulated events and faults.
///
/// A node consists of parts, such as `Fence` and `PostgresJobs`. Rules can read the whole node. Each part is
/// changed only by the methods in its own file, and has no access to the node. This file and
/// `Node+Orders.swift` pass each event to the parts that it concerns.
public struct Node: Sendable {
    public private(set) var settings: NodeSettings
    let me: MemberID
    /// The identifier of this node's state directory. It tells apart machines that use the same member name.
    let instance: StateDirectoryID
    /// A random number that identifies this run of the agent process.
    let nonce: BootNonce
    let startedAt: Instant
    /// The address that the cluster document listed for this member when the agent started. It is nil if the
    /// node was not a member at that time.
    let addressAtStart: PeerAddress?
    private let rules: [Rule]

    // State that is stored in the state file, or is being written to that file.
    private(set) var raft: Raft<ClusterDocument>
    /// Values derived from the committed cluster document. They are recomputed after each commit.
    private(set) var view: DocumentCache
    var store: StateStore
    var rollback: RollbackDetector
    var duplicates: DuplicateMachineDetector

    // What the agent has observed of Postgres, the machine, the other members, and the guard
    // (`matriarch-guard`, the parent process of Postgres, which stops a primary whose lease has expired).
    var fence = Fence()
    private(set) var renewals = LeaseRenewalStats()
    var postgres = LocalPostgresState()
    var replay = ReplayRateEstimator()
    var peers: PeerTable
    var health = PostgresHealthState()
    var space = DiskSpaceTracker()
    var shortages = ShortageTracker()
    var crashes = CrashHistory()
    var paths = PathTracker()
    var readiness = ReadinessState()
    var partner = PartnerSiteMonitor()
    var followers = FollowerMonitor()

    // The state of work in progress.
    var jobs = PostgresJobs()
    var bootstrap: BootstrapProgress
    var joining: JoinProgress
    /// The state that belongs to this member's term as Raft leader; nil while the member is not the leader.
    var leadership: LeaderTermState?
    var failover: FailoverState
    var rollCall = RollCallAnswers()
    var relocation: VoterAddressChange
    var switchover = Switchover()
    var sessionMove: ClientSessionHandover?
    /// The number of commands (`SessionMoveCommand`) that this node has sent to the proxies to move client
    /// sessions.
    var moveOrders: UInt64 = 0
    var rejoin = RejoinState()
    var syncReplication = SyncReplicationTracker()
    var slots: ReplicationSlotState
    var archiving = ArchiveState()
    var upgrading: LocalUpgradeState
    var requests = PendingRequests()
    var announcer = AnnouncementState()
    var alarms = AlarmTracker()
    var interruptions = WriteInterruptionTracker()

    // State that `step` itself maintains.
    private(set) var now: Instant
    private(set) var effects: [NodeEffect] = []
    public private(set) var decision = RuleDecision(rule: "start", reason: nil)
    /// The time since which the rule named in `decision` has been chosen without interruption.
    private(set) var ruleSince: Instant
    private var fitness = LeaderEligibility.unfit
    private var pulse: RetryTimer
    private var hasExited = false
    /// The time at which the caller must deliver the next `.tick` event. This value and `stateSequence` are
    /// stored rather than computed, because the caller reads both after every step.
    public private(set) var nextWake: Instant
    /// The state file's write numbers for this run of the agent: the number found at the start, and the
    /// newest on disk. Every message carries them, so that peers can detect a member restored from a
    /// snapshot.
    public private(set) var stateSequence: StateSequence

    /// Creates a node from the contents of its state file.
    ///
    /// `promise` is the member's last promise to a leader not to vote for another member. `sameBoot` is true
    /// if `promise` was read from tmpfs in the machine's current boot, or is proven to be absent from tmpfs.
    public init(
        settings: NodeSettings, durable: DurableState, promise: Promise?, sameBoot: Bool, nonce: BootNonce,
        seed: UInt64, now: Instant
    ) {
        self.init(
            settings: settings, durable: durable, promise: promise, sameBoot: sameBoot, nonce: nonce,
            seed: seed, now: now, rules: Rule.all)
    }

    /// Creates a node that ends the process if a rule fires while an assumption of its phase is false. The
    /// simulator runs such nodes.
    public static func checkingAssumptions(
        settings: NodeSettings, durable: DurableState, promise: Promise?, nonce: BootNonce, seed: UInt64,
        now: Instant
    ) -> Node {
        Node(
            settings: settings, durable: durable, promise: promise, sameBoot: promise != nil, nonce: nonce,
            seed: seed, now: now, rules: checkedRules)
    }

    private static let checkedRules = RulePhase.all.checkedRules { invariant(false, $0) }

    /// Creates a node with a custom rule table, so that tests can show what fails without a given rule.
    init(
        settings: NodeSettings, durable: DurableState, promise: Promise?, sameBoot: Bool, nonce: BootNonce,
        seed: UInt64, now: Instant, rules: [Rule]
    ) {
        self.settings = settings
        self.rules = rules
        self.nonce = nonce
        me = settings.member.id
        instance = durable.instance
        self.now = now
        startedAt = now
        nextWake = now
        ruleSince = now
        stateSequence = StateSequence(began: durable.sequence, reached: durable.sequence)
        raft = Raft(
            identity: Sender(member: me, instance: instance, nonce: nonce), hard: durable.hard,
            rememberedPromise: promise, sameBoot: sameBoot, heartbeat: settings.heartbeat, seed: seed,
            now: now)
        view = DocumentCache(durable.hard, for: me, instance)
        store = StateStore(durable)
        rollback = RollbackDetector(seen: durable.witnesses)
        duplicates = DuplicateMachineDetector(original: durable.duplicateOf)
        addressAtStart = view.mine?.peerAddress
        peers = PeerTable(now: now)
        bootstrap = BootstrapProgress(grant: durable.grant, now: now)
        joining = JoinProgress(hintedPeers: durable.origin?.peers ?? [])
        failover = FailoverState(pause: durable.hard.committed?.document.pause, now: now)
        slots = ReplicationSlotState(now: now)
        relocation = VoterAddressChange(binding: durable.binding)
        upgrading = LocalUpgradeState(view.upgrade, now: now)
        pulse = RetryTimer(now: now)
        peers.admitPositions(of: reportedSystemIdentifier)
    }

    /// The committed cluster document, or nil if the node has none yet. Actions on Postgres must be based on
    /// this version only, because a later leader can overrule an uncommitted version.
    public var document: ClusterDocument? { raft.hard.committed?.document }
    /// Whether the committed document lists this member with the identifier of this node's state directory.
    public var isInCluster: Bool { view.isMember }
    public var term: Term { raft.term }
    /// The intervals and timeouts that are derived from the cluster's lease duration.
    public var timings: Timings { raft.timings }
    /// The intervals and timeouts of the lease that this leader actually holds. Just after the lease duration
    /// was increased, they are still those of the previous, shorter lease.
    public var heldTimings: Timings { raft.heldTimings }
    public var isLeader: Bool { raft.isLeader }
    public var leader: MemberID? { raft.leader }
    public var isStreaming: Bool { postgres.isStreaming }
    /// Whether an operator has released the cluster from Matriarch's management.
    public var isReleased: Bool { view.isReleased }
    public var dataState: DataState { store.data.state }
    public var frozenTerm: Term { store.data.frozenTerm }
    public var promise: Promise? { raft.promise }
    public var hard: HardState<ClusterDocument> { raft.hard }

    /// Replaces the node's settings after a configuration reload. Each new value takes effect at its next
    /// use.
    public mutating func reload(_ settings: NodeSettings) { self.settings = settings }

    /// Stores a measurement for the health checks. Unlike `step`, this method evaluates no rules.
    public mutating func handle(_ sample: HealthCheckSample) { health.sampled(sample) }

    // MARK: processing one event

    /// Applies one event, evaluates the rules, and returns the effects that the caller must carry out in
    /// order.
    public mutating func step(_ event: NodeEvent, at now: Instant) -> [NodeEffect] {
        invariant(now >= self.now, "time went backwards: \(now.nanoseconds) after \(self.now.nanoseconds)")
        self.now = now
        effects = []
        giveHeadStart()
        noteWrites()
        handle(event)
        if now >= pulse.due { beat() }
        evaluateReadiness()
        runRulesUntilIdle()
        concludeStep()
        checkInvariants()
        nextWake = wakeDue
        stateSequence = StateSequence(began: store.ledger.began, reached: store.ledger.reached)
        defer { effects = [] }
        return effects
    }

    /// Queues an effect. Every message of a machine that knows it is a duplicate is marked as such, because a
    /// peer that has just restarted may have no other way to tell that machine from its original.
    mutating func emit(_ effect: NodeEffect) {
        guard duplicates.original != nil, case .send(var envelope, let destination) = effect else {
            return effects.append(effect)
        }
        envelope.isFromDuplicate = true
        effects.append(.send(envelope, to: destination))
    }

    /// Emits an effect that terminates this node (`.exit` or `.startOver`), unless one was already emitted.
    mutating func end(with effect: NodeEffect) {
        if !hasExited { emit(effect) }
        hasExited = true
    }

    private mutating func handle(_ event: NodeEvent) {
        switch event {
        case .tick: return stepRaft(.tick)
        case .received(let envelope, let sender, let channel, let origin):
            receive(envelope, from: sender, at: origin, on: channel)
        case .metNamesake(let agent, let origin, let dialled): metNamesake(agent, origin, dialled: dialled)
        case .persisted(let token): handleStateWritten(token)
        case .stateUnwritten(let error): store.writeFailed(error, at: now)
        case .guardReported(let report): guardReported(report)
        case .guardLost: guardLost()
        case .postgresReported(let report): postgresReported(report)
        case .writeProbed(let began, let error): writeProbed(began: began, error: error)
        case .healthReported(let report):
            health.reported(report)
            space.measured(report.disk, at: now)
            space.full.observe(isFull: health.hasFullDisk, at: now)
        case .readinessReported(let report):
            if suspendedUntil == nil { readiness.reported(report) }
            alarms.hurry()
        case .ranShort(let shortage): shortages.observed(shortage, at: now)
        case .crashed(let crash): crashes.record(crash)
        case .pathsChecked(let checks): paths.checked(checks, at: now)
        case .postgresFinished(let job, let outcome): orderFinished(job, outcome)
        case .postgresProgress(let job, let text, let isWaiting):
            orderProgressed(job, text, isWaiting: isWaiting)
        case .postgresNoted(let job, let text): orderNoted(job, text)
        case .proxiesAnswered(let number, let answers):
            changeSessionMove { [now] in $0.answered(number, by: answers, at: now) }
        case .requested(let request, let command): handle(command, request)
        }
        if !isExcluded, now >= raft.nextWake { stepRaft(.tick) }
    }

    /// Runs the periodic tasks, most of which resend requests that have not been answered yet.
    private mutating func beat() {
        let isOpening = leadership != nil && leadership?.primary.openedAt == nil && !view.refusesWrites
        let isBusy =
            isOpening || switchover.isRunning || document == nil && !isKeptWaiting || absentees != nil
        pulse.beat(at: now, heartbeat: raft.timings.heartbeat, isBusy: isBusy)
        guard duplicates.original == nil else { return sendDuplicateHeartbeat() }
        seekMovedVoters()
        seekCluster()
        seekVerdict()
        callRoll()
        broadcastReportToVoters()
        askForFreezes()
        enforcePromotionTimeout()
        failover.repeatFreezeAnswer()
        expireCommands()
        watchUpgrade()
        tellLeftBehind()
    }

    /// The maximum number of actions in one step. Reaching it means that two rules keep undoing each other.
    private static let decisionLimit = 24

    private mutating func runRulesUntilIdle() {
        for _ in 0..<Node.decisionLimit {
            countFrozen()
            watchSyncStandbys()
            watchRegions()
            watchFollowers()
            watchFaults()
            watchPlannedStop()
            answerFreeze()
            reportFitness()
            if !perform(decide()) { return }
        }
        record(
            .undecided, .alarm,
            "internal error: the agent could not decide what to do next (last rule: \(decision.rule)); "
                + "this is a bug")
    }

    private mutating func decide() -> Action {
        for rule in rules where rule.applies(self) {
            let action = rule.action(self)
            if rule.name != decision.rule { ruleSince = now }
            decision = RuleDecision(rule: rule.name, reason: action.reason)
            return action
        }
        return .wait(nil)
    }

    /// Acts on the state in which the rules have left the node, and reports that state.
    private mutating func concludeStep() {
        concludeRestart()
        noteOpening()
        updateLeaseExpiry()
        noteFollowing()
        observeHealth()
        rejoin.observe(store.data.state)
        announce()
    }

    private var wakeDue: Instant {
        var wake = isExcluded ? pulse.latest : min(pulse.latest, raft.nextWake)
        if let instant = leaseShutdownDue { wake = min(wake, instant) }
        if let instant = sessionMove?.wake { wake = min(wake, instant) }
        return max(wake, now)
    }

    private func checkInvariants() {
        let (term, isLeader) = (raft.term, raft.isLeader)
        invariant(
            isLeader == (leadership != nil),
            "the Raft state and the agent's state disagree on whether this member is the leader")
        store.checkInvariants(term: term)
        fence.checkInvariants(term: term)
        postgres.checkInvariants()
        peers.checkInvariants(at: now)
        jobs.checkInvariants()
        bootstrap.checkInvariants()
        joining.checkInvariants()
        leadership?.checkInvariants(term: term)
        failover.checkInvariants(term: term)
        switchover.checkInvariants(isLeader: isLeader)
        slots.checkInvariants()
    }

    // MARK: Raft and its effects

    /// Passes an event to Raft and carries out Raft's effects immediately. Event handlers call this method
    /// partway through their own work, so the position of the call within a handler matters.
    mutating func stepRaft(_ event: Raft<ClusterDocument>.Event) {
        guard !isExcluded else { return }
        announcer.roundBegan()
        let (former, generation) = (raft.hard.committed, raft.generation)
        let ordered = raft.step(event, at: now)
        if raft.generation != generation { rollback.generationChanged() }
        if view.isOutdated(by: raft.hard) {
            view = DocumentCache(raft.hard, for: me, instance)
            if let former { noteLostBranches(of: former) }
            if former?.document.generation != document?.generation { archiving.generationChanged() }
            followUpgrade(after: former?.document)
            followDemotion(after: former?.document)
        }
        reviewBinding()
        for effect in ordered { carryOut(effect) }
        if case .candidate = raft.role { peers.campaigning(at: now) }
    }

    private mutating func carryOut(_ effect: Raft<ClusterDocument>.Effect) {
        switch effect {
        case .persist(let token): persist(raft: token)
        case .storePromise(let promise): emit(.storePromise(promise))
        case .send(let message, let member): emit(dispatch(message, to: member))
        case .sendWhenDurable(let message, let member): sendWhenDurable(dispatch(message, to: member))
        case .becameLeader(let term): elected(in: term)
        case .steppedDown(let term, let reason): steppedDown(from: term, reason)
        case .committed(let entry): committed(entry)
        case .leaseExtended(let sentAt):
            if fence.armedEpoch != nil { renewals.renewed(sentAt: sentAt, raft.timings, at: now) }
            renewGuard()
        }
    }

    /// Tells Raft whether this member may stand for election, and its rank, which sets how long it waits
    /// first.
    private mutating func reportFitness() {
        let current = LeaderEligibility(mayLead: unfit == nil, rank: electionRank)
        guard current != fitness else { return }
        fitness = current
        stepRaft(.fitnessChanged(current))
    }

    /// Lets this member take part in elections again after it was excluded as restored from a snapshot or as
    /// a duplicate machine. Raft received no events meanwhile, so its fitness and guard state are set again.
    mutating func endExclusion() {
        rollback.generationChanged()
        duplicates.forgetOriginal()
        fitness = .unfit
        stepRaft(.fitnessChanged(fitness))
        stepRaft(
            .guardChanged(fence.report.map { $0.epoch.map { .armed(epoch: $0) } ?? .disarmed } ?? .unknown))
    }

    private mutating func elected(in term: Term) {
        leadership = LeaderTermState(
            term: term, startedAt: now, detectedAt: peers.campaignSince ?? now, lastHeard: peers.leaderHeardAt
        )
        peers.elected()
        announcer.elected()
        switchover.leadershipChanged()
        // Run the periodic tasks now, so that a failover does not wait for their next scheduled run.
        pulse.hurry(now)
        record(.elected, .notice, "\(me) is the Raft leader in term \(term)")
    }

    private mutating func steppedDown(from term: Term, _ reason: Raft<ClusterDocument>.StepDownReason) {
        if leadership != nil || reason != .released {
            record(
                .steppedDown, .notice, "\(me) is no longer the Raft leader of term \(term): \(reason.text)")
        }
        if reason == .higherTerm { fence.overthrown(in: term) }
        leadership = nil
        peers.steppedDown(at: now)
        switchover.leadershipChanged()
    }

    private mutating func committed(_ entry: Entry<ClusterDocument>) {
        let document = entry.document
        leadership?.committed(document, at: now)
        switchover.committed(entry)
        alarms.hurry()
        if hasOpenLineage, let primary = document.primary { failover.primaryOpened(in: primary.epoch) }
        if isLeader {
            pulse.hurry(now)
            tellRemovedMembers(entry)
            endAlarms(ofMembersNotIn: document)
            peers.prune(to: document)
        }
        if failover.committed(pause: document.pause, at: now) { recordPause(document) }
        connectPeers(document)
    }

    // MARK: reports from the guard and from Postgres

    mutating func guardReported(_ report: GuardReport) {
        let before = fence.report
        fence.reported(report)
        postgres.guardChanged(isAlive: report.isPostgresAlive)
        stepRaft(.guardChanged(report.epoch.map { .armed(epoch: $0) } ?? .disarmed))
        if report.isSuspended, before?.isSuspended != true {
            if let round = jobs[.archive] { emit(.cancelOrder(round.id)) }
            recordSuspension()
        }
        if let before, report.epoch == nil { recordExpiry(of: before) }
        if let before, before.isSuspended, !report.isSuspended, report.epoch != nil {
            woke(after: before.deadline)
        }
        if before?.isPostgresAlive != false, !report.isPostgresAlive {
            postgresDied(report, wasSeenAlive: before != nil)
        }
        if before == nil { reattach(to: report) }
        if report.epoch == nil { renewals.guardDisarmed() }
    }

    private mutating func guardLost() {
        if fence.report != nil { crashes.record(Crash(of: .guardProcess, at: now)) }
        fence.lost(at: now)
        postgres.guardChanged(isAlive: nil)
        stepRaft(.guardChanged(.unknown))
        record(
            .guardLost, .warning,
            "matriarch-guard, which supervises Postgres, does not answer. Until it does, \(me) can't be "
                + "promoted. If this persists, read the guard's log")
    }

    private mutating func postgresDied(_ report: GuardReport, wasSeenAlive: Bool) {
        postgres.died()
        crashes.postgresExited(report, at: now)
        replay = ReplayRateEstimator()
        fence.postgresIsGone()
        slots.postgresDied()
        readiness.postgresDied(at: now)
        // The exit is recorded only if Postgres is known to have been running. When the guard dies,
        // Postgres dies too, and the restarted guard never sees Postgres alive. In that case the evidence is
        // that this leader's Postgres had been accepting clients.
        guard wasSeenAlive || leadership?.primary.openedAt != nil else { return }
        leadership?.primary.died(at: now)
        stepRaft(.beat)
        let round = raft.newestRound
        leadership?.primary.announcedDeath(in: round)
        let how = report.lastExit.map { ": \($0)" } ?? ""
        record(
            .postgresEnded, .notice, "Postgres on \(me) has exited, and none of its processes is left\(how)")
    }

    mutating func postgresReported(_ report: PostgresReport) {
        guard !isOfSuspension(report), postgres.reported(report) else { return }
        interruptions.polled(report)
        crashes.polled(report)
        replay.observe(report, limit: document?.maximumReplayTime)
        // Somebody changed a setting that the agent manages. Forgetting the applied configuration makes
        // the rules configure Postgres again.
        if report.hasDrifted, jobs.background == nil { postgres.forgetConfiguration() }
        if let position = report.position, servesStandbyCluster { peers.primaryReached(position, at: now) }
        if report.state == .primary, let position = report.position, writesAsPrimary {
            peers.primaryReached(position, at: now)
            archiving.primaryReported(archives: report.archives)
        }
    }
}

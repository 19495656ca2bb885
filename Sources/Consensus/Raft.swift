/// One member's state machine for Raft leader election with leases (protocol: Election). It does no I/O:
/// `step` takes an event and returns the effects that the caller must perform.
///
/// Instead of a log, the members replicate a *register*, which holds two versions of one shared document: the
/// newest accepted version and the newest committed version. The leader sends heartbeats in numbered
/// *rounds*. A member that answers a round gives a *promise* not to help elect another leader for a while,
/// and the promises of a majority give the leader its *lease*. The *guard* is the separate process that stops
/// the local primary when the lease expires; it is *armed* while it lets Postgres run as the primary.
///
/// Safety depends on the caller doing all of the following:
/// - Pass in the events in the order in which they happened, with a clock that never goes back.
/// - Perform the effects in the order in which they are returned.
/// - Send a `.sendWhenDurable` message only when the last `.persist` that precedes it is on disk.
/// - Store a promise in tmpfs before sending any message that follows it in the list of effects.
public struct Raft<Document: RegisterDocument>: Sendable {
    /// An input to `step`: a message, a completed disk write, a timer or a request from the agent.
    public enum Event: Sendable {
        case tick
        case received(Message<Document>, from: Sender)
        /// The write with this token, and every earlier write, is on disk.
        case persisted(PersistToken)
        case guardChanged(GuardArmingState)
        case fitnessChanged(LeaderEligibility)
        /// Asks this member to campaign as soon as the protocol allows. A restarted agent sends this event
        /// when it finds its guard still armed, which means that its primary is still running. The request is
        /// dropped when this member hears a leader or learns that the guard is disarmed.
        case resume
        /// Asks this member not to start an election before `until`. It may start one earlier if the leader
        /// releases (gives up) the current term.
        case standBack(until: Instant)
        /// The caller has proved that no lease depends on a promise that this member forgot in a reboot
        /// (protocol: Roll call). This event ends the boot wait (see `isBootWaiting`), unless this member is
        /// the only voter.
        case noLeaseIsHeld
        /// Asks the leader to replace the register's document. The event is ignored if `refusal(to:)` returns
        /// a reason for this document.
        case propose(Document)
        /// Asks the leader to send a round at once instead of at the next heartbeat, because the information
        /// that the agent attaches to heartbeats has changed.
        case beat
        /// Asks the leader to give up its term and to tell the given member, if any, to campaign. The
        /// leader's Postgres must already be unable to accept writes. The event is ignored unless the guard
        /// is known to be disarmed, because the other members may elect a new leader at once.
        case release(to: MemberID?)
        /// Asks the leader to stop leading without releasing its term. The other members then have to wait
        /// until its lease has expired.
        case stepDown
        /// Stores the first document of a new cluster, on which all founding members have agreed (protocol:
        /// Bootstrap). The event is ignored unless the register is empty.
        case install(Entry<Document>)
        /// Continues with the voters of this document, because the majority of the old voters is permanently
        /// lost (protocol: A new generation). The event is ignored unless `isForsaken` is true.
        case force(Document)
    }

    /// An output of `step`: an action that the caller must perform, or a change that it must know about.
    public enum Effect: Hashable, Sendable {
        /// The caller must write `hard` to disk, and then pass in `.persisted` with this token.
        case persist(PersistToken)
        /// The caller must write the promise to tmpfs before it performs any later effect.
        case storePromise(Promise)
        case send(Message<Document>, to: MemberID)
        /// The caller must send the message only when all earlier `.persist` writes are on disk.
        case sendWhenDurable(Message<Document>, to: MemberID)
        case becameLeader(Term)
        case steppedDown(Term, StepDownReason)
        /// A newer entry has been committed, so the caller may act on its document.
        case committed(Entry<Document>)
        /// A majority has acknowledged a round that was sent at `sentAt`. The lease runs from that time until
        /// `leaseEnd`.
        case leaseExtended(sentAt: Instant)
    }

    public enum StepDownReason: String, Hashable, Sendable {
        case higherTerm, lostMajority, released, asked, notAVoter
    }

    /// The sequence number of a write of `hard`. Confirming one write also confirms all earlier writes.
    public typealias PersistToken = UInt64

    /// This member's name and instance, and the nonce that identifies the current run of its agent.
    public let identity: Sender
    /// The current value of the state that must survive a crash. Its latest changes may not be on disk yet;
    /// `durable` says which are.
    public internal(set) var hard: HardState<Document>
    public internal(set) var role: Role { didSet { noteRole() } }
    /// Whether this member is the Raft leader. Like `leader`, the value is stored instead of computed from
    /// `role`, because it is read dozens of times for each change of the role.
    public private(set) var isLeader = false
    /// The leader of the current term, or nil if this member knows of none.
    public private(set) var leader: MemberID?
    /// The last promise that this member gave, which may have expired. It is nil if the member remembers
    /// none.
    public internal(set) var promise: Promise?
    /// The highest term that its leader is known to have released, that is, given up for good (protocol:
    /// Release).
    public internal(set) var releasedTerm: Term = 0
    /// The last time at which this member heard a leader or was the leader itself. The initial value is the
    /// time at which the agent started.
    public internal(set) var lastHeard: Instant
    /// The protocol's timeouts. They derive from the lease duration in the accepted document or, on a leader,
    /// from `actingLease`.
    public internal(set) var timings: Timings

    var writes = WriteQueue()
    var standing = GuardArmingState.unknown
    var fitness = LeaderEligibility.unfit
    /// The earliest time of the next campaign that `.resume` asked for. It is nil before that event, and
    /// again once this member hears a leader, becomes the leader, or learns that its guard is disarmed.
    var resumeFrom: Instant?
    var bootWaitEnd: Instant
    var lastOffer: Instant?
    var offerRound = 0
    var olderLeader: OlderLeader?
    /// A summary of the accepted and committed entries in `hard`, which saves each step from copying
    /// documents.
    var register = RegisterView()
    /// All other members that receive the register, sorted by name.
    var others: [MemberID] = []
    /// On a leader, the document with a shorter lease that waits to be proposed (see `Leader.announcement`).
    /// It is nil if no such document is waiting.
    var announced: Document?
    var random: SeededRandom
    /// The time that was passed to the most recent call of `step`.
    var now: Instant
    /// The effects that the current step has produced so far. The array is empty between steps.
    var effects: [Effect] = []
    private let heartbeat: Duration?
    var floor: MonotonicRaftState

    /// Creates a follower from the state that an earlier run of the agent left behind.
    ///
    /// - `hard` is the state that was read from disk.
    /// - `rememberedPromise` is the promise that was read from tmpfs. It must date from the machine's current
    ///   boot.
    /// - `sameBoot` may be true only if tmpfs proves that this member's agent has already run since the boot,
    ///   and `rememberedPromise` covers every promise that it gave in that time.
    /// - `seed` must differ between members. Otherwise they would draw the same random delays, and their
    ///   campaigns would collide forever.
    public init(
        identity: Sender, hard: HardState<Document>, rememberedPromise: Promise?, sameBoot: Bool,
        heartbeat: Duration?, seed: UInt64, now: Instant
    ) {
        self.identity = identity
        self.hard = hard
        self.heartbeat = heartbeat
        self.now = now
        promise = rememberedPromise
        random = SeededRandom(seed: seed)
        lastHeard = now
        timings = Timings(
            lease: hard.accepted?.document.lease ?? Raft.leaseBeforeDocument, heartbeat: heartbeat
        ).withCappedHeartbeat()
        role = .follower(Follower(campaignFrom: now))
        floor = MonotonicRaftState(
            term: hard.term, accepted: hard.acceptedVersion, committed: hard.committedVersion)
        bootWaitEnd = now
        viewRegister()
        writes.start(at: mark)
        startWaits(remembersBoot: sameBoot || rememberedPromise != nil)
    }

    /// A placeholder for the lease duration while the register is empty. No decision depends on its value.
    private static var leaseBeforeDocument: Duration { .seconds(5) }

    /// Handles one event, and returns the effects that the caller must perform in order. `now` must not be
    /// earlier than in the previous call.
    public mutating func step(_ event: Event, at now: Instant) -> [Effect] {
        invariant(now >= self.now, "the monotonic clock went back from \(self.now) to \(now)")
        self.now = now
        handle(event)
        fireTimers()
        flushWrites()
        checkInvariants()
        let ordered = effects
        effects = []
        return ordered
    }

    private mutating func handle(_ event: Event) {
        switch event {
        case .tick: break
        case .received(let message, let sender): receive(message, from: sender)
        case .persisted(let token): persisted(token)
        case .guardChanged(let standing): guardChanged(standing)
        case .fitnessChanged(let fitness): self.fitness = fitness
        case .resume: resume()
        case .standBack(let end): standBack(until: end)
        case .noLeaseIsHeld: endBootWait()
        case .propose(let document): propose(document)
        case .beat: if isLeader { startRound() }
        case .release(let target): release(to: target)
        case .stepDown: stepDown(.asked)
        case .install(let entry): install(entry)
        case .force(let document): force(document)
        }
    }

    private mutating func fireTimers() {
        switch role {
        case .follower:
            fireCampaign()
            fireOffer()
        case .candidate(let candidate):
            fireCandidate(candidate)
            fireOffer()
        case .leader(let leader): fireLeader(leader)
        }
    }

    /// The time at which the caller must call `step` again if no other event arrives first. Right after a
    /// step, this time is never in the past.
    public var nextWake: Instant {
        switch role {
        case .follower: min(campaignAt ?? .never, offerAt ?? .never)
        case .candidate(let candidate):
            min(candidate.deadline, candidate.nextSend, offerAt ?? .never)
        case .leader(let leader): leaderWake(leader)
        }
    }

    /// Recomputes `register`, `others` and `timings` from the accepted and committed entries in `hard`.
    mutating func viewRegister() {
        register = RegisterView(hard)
        others = register.seats.map(\.member).filter { $0 != identity.member }
        refreshTimings()
    }

    /// Recomputes `timings` from the lease duration that is in force. It is called after each change of the
    /// register, the role or the leader's announcement of a shorter lease.
    mutating func refreshTimings() {
        guard let lease = actingLease ?? register.lease else { return }
        if timings.lease != lease {
            timings = Timings(lease: lease, heartbeat: heartbeat).withCappedHeartbeat()
        }
    }
}

// MARK: State that callers may query

extension Raft {
    @inlinable public var term: Term { hard.term }
    /// Whether this member is in its *boot wait*, during which it neither votes nor starts an ordinary
    /// campaign. A member waits after a start that may have lost its promises, until those promises have
    /// surely expired. The only voter of a cluster with other members waits too, so that they have time to
    /// report that its state is outdated.
    public var isBootWaiting: Bool { bootWaitEnd > now }
    /// The part of `hard` that is known to be on disk.
    public var durable: DurableStateSummary { writes.known }
    private mutating func noteRole() {
        switch role {
        case .follower(let follower): (isLeader, leader) = (false, follower.leader?.member)
        case .candidate: (isLeader, leader) = (false, nil)
        case .leader: (isLeader, leader) = (true, identity.member)
        }
    }

    /// Whether this member is the leader and has committed an entry of its own term. Only then is its
    /// register certain to be the newest.
    public var hasOwnCommit: Bool { isLeader && register.committed.term == hard.term }
    /// Whether this member can propose a document: it is the leader, it has committed an entry of its own
    /// term, and no earlier proposal is waiting for its commit.
    public var canPropose: Bool { hasOwnCommit && register.accepted == register.committed }
    /// Whether the leader already uses a shorter lease that it has not proposed yet. It proposes the shorter
    /// lease once all promises for the longer one have expired.
    public var isLeaseAnnounced: Bool { announced != nil }
    /// The time at which the leader sent the newest round that a majority has acknowledged. It is nil if
    /// there is no such round, or if this member is not the leader.
    public var leaseSentAt: Instant? { leaderState?.leaseSentAt }
    /// The time at which the leader's lease expires, or nil if this member has no lease. The guard's deadline
    /// derives from this time. It is computed from the lease duration that the acknowledged rounds carried,
    /// which can differ from the document's while the duration is being changed.
    public var leaseEnd: Instant? { leaderState?.leaseEnd }
    /// The timings from which the safety margins before `leaseEnd` are computed. Just after the lease
    /// duration was increased, the leader still holds only a lease of the old length, so these timings derive
    /// from that shorter lease. Otherwise they equal `timings`.
    public var heldTimings: Timings {
        guard let end = leaseEnd, let sentAt = leaseSentAt, end - sentAt < timings.lease else {
            return timings
        }
        return Timings(lease: end - sentAt, heartbeat: heartbeat).withCappedHeartbeat()
    }

    var leaderState: Leader? {
        if case .leader(let leader) = role { leader } else { nil }
    }

    /// Whether the accepted document lists `sender` with the same instance (the ID of its state directory).
    func isOnRecord(_ sender: Sender) -> Bool {
        register.instance(of: sender.member) == sender.instance
    }

    /// Whether the accepted document lists `sender` as a voter, and with the same instance.
    func isVoter(_ sender: Sender) -> Bool {
        register.voters?.contains(sender.member) == true && isOnRecord(sender)
    }

    /// Whether this member is the only voter.
    var isSoleVoter: Bool { register.voters?.all == [identity.member] }
}

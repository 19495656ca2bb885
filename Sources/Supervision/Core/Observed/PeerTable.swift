import Consensus

/// A beacon and the time at which it arrived. A beacon is the announcement about the primary that the Raft
/// leader sends with its heartbeats.
struct ReceivedAnnouncement: Sendable {
    let beacon: PrimaryAnnouncement
    let at: Instant
}

/// Another member's status report, and the time at which this node or the leader received it.
struct ReceivedMemberReport: Sendable {
    var member: MemberID
    var report: MemberReport
    var at: Instant
    /// The identifier of the agent run that sent the report; nil if the leader forwarded the report.
    var nonce: BootNonce?
}

/// The latest information that this node has received from the other members, and its connections to them.
struct PeerTable: Sendable {
    private static let channelLimit = 256

    /// The leader's latest announcement about the primary; nil if none has been received.
    private(set) var beacon: ReceivedAnnouncement?
    /// The latest announcement which said that the primary accepts clients; nil if there has been none.
    private(set) var openBeacon: ReceivedAnnouncement?
    /// The last time that the leader's announcements changed from "the primary does not accept clients" to
    /// "the primary accepts clients"; nil if that has not happened.
    private(set) var reopenedAt: Instant?
    /// The latest status report of each member, sorted by member.
    private(set) var reports: [ReceivedMemberReport] = []
    /// The most recent WAL position of a primary that this agent has learned since it started; nil if it has
    /// learned none.
    private(set) var lastPrimary: WALPosition?
    private(set) var trail = PrimaryLSNHistory()
    /// The time at which this node last heard from another member as Raft leader, or itself stepped down as
    /// leader. If the leader has failed, the failure happened after this time.
    private(set) var leaderHeardAt: Instant
    /// The time at which this member began to stand for election. It is reset to nil when the member hears
    /// from a leader or is elected.
    private(set) var campaignSince: Instant?
    /// The sorted addresses of the peers to which the agent was told to keep connections.
    private(set) var links: [PeerAddress] = []
    /// The connections that peers have opened to this node, at most one for each member.
    private var channels: [(member: MemberID, channel: InboundLinkID)] = []
    /// The Postgres system identifier of the cluster's current data. WAL positions that are reported for
    /// another identifier are discarded. It is nil unless a major upgrade, which changes the identifier, is
    /// on record.
    private var system: UInt64?

    init(now: Instant) { leaderHeardAt = now }

    func report(of member: MemberID) -> ReceivedMemberReport? {
        let index = index(of: member)
        return index < reports.count && reports[index].member == member ? reports[index] : nil
    }

    func channel(of member: MemberID) -> InboundLinkID? { channels.first { $0.member == member }?.channel }

    mutating func linked(by member: MemberID, on channel: InboundLinkID) {
        channels.removeAll { $0.member == member }
        channels.append((member, channel))
        if channels.count > Self.channelLimit { channels.removeFirst() }
    }

    /// Stores the addresses to keep connections to, and returns whether they differ from the previous ones.
    mutating func link(to peers: [PeerAddress]) -> Bool {
        let sorted = peers.sorted()
        guard sorted != links else { return false }
        links = sorted
        return true
    }

    /// Stores an announcement from the leader. Returns false, and keeps the stored announcement, if the
    /// stored one is a later announcement of the same term.
    mutating func heard(_ new: PrimaryAnnouncement, at now: Instant) -> Bool {
        leaderHeardAt = now
        campaignSince = nil
        if let known = beacon?.beacon, known.term == new.term, known.sequence > new.sequence { return false }
        if new.opened, beacon?.beacon.opened == false { reopenedAt = now }
        beacon = ReceivedAnnouncement(beacon: new, at: now)
        if new.opened { openBeacon = beacon }
        if new.primary != nil, let position = new.position { primaryReached(position, at: now) }
        return true
    }

    mutating func heard(_ heard: ReceivedMemberReport) {
        var heard = heard
        heard.report.keepPositions(of: system)
        let index = index(of: heard.member)
        if index < reports.count, reports[index].member == heard.member {
            reports[index] = heard
        } else {
            reports.insert(heard, at: index)
        }
    }

    /// Stores a member's status report that the leader has forwarded, unless a newer report of that member is
    /// already stored.
    mutating func heard(_ line: RosterEntry, at now: Instant) {
        let at = now - .milliseconds(max(0, line.ageMilliseconds))
        if let known = report(of: line.member), known.at >= at { return }
        heard(ReceivedMemberReport(member: line.member, report: line.report, at: at))
    }

    mutating func primaryReached(_ position: WALPosition, at now: Instant) {
        lastPrimary = position
        trail.note(position.lsn, at: now)
    }

    mutating func admitPositions(of system: UInt64?) {
        self.system = system
        for index in reports.indices { reports[index].report.keepPositions(of: system) }
    }

    mutating func forgetPositions() {
        beacon = nil
        openBeacon = nil
        lastPrimary = nil
        trail = PrimaryLSNHistory()
    }

    mutating func prune(to document: ClusterDocument) {
        reports.removeAll { document.member($0.member) == nil }
    }

    mutating func campaigning(at now: Instant) { campaignSince = campaignSince ?? now }
    mutating func elected() { campaignSince = nil }
    mutating func steppedDown(at now: Instant) { leaderHeardAt = now }

    /// Returns the index in `reports` at which the member's report is, or should be inserted. The search is
    /// binary because it runs for every member each time the leader forwards the members' reports.
    private func index(of member: MemberID) -> Int {
        var (low, high) = (0, reports.count)
        while low < high {
            let middle = (low + high) / 2
            if reports[middle].member < member { low = middle + 1 } else { high = middle }
        }
        return low
    }

    func checkInvariants(at now: Instant) {
        invariant(leaderHeardAt <= now, "the time of the leader's last message is in the future")
        invariant(
            openBeacon == nil || beacon != nil,
            "a primary is recorded as accepting writes, although no heartbeat was received")
    }
}

import Consensus

struct HeardBeacon: Sendable {
    let beacon: Beacon
    let at: Instant
}

struct HeardReport: Sendable {
    var member: MemberID
    var report: MemberReport
    var at: Instant
    /// The boot of the agent that sent it; nil for a report that the leader passed on.
    var nonce: BootNonce?
}

/// What this node has heard from the others, and how it reaches them.
struct PeerTable: Sendable {
    private static let channelLimit = 256

    /// The leader's newest beacon.
    private(set) var beacon: HeardBeacon?
    /// The newest beacon of a primary that takes clients.
    private(set) var openBeacon: HeardBeacon?
    /// When a primary that had been closed was first heard to be open.
    private(set) var reopenedAt: Instant?
    /// Sorted by member.
    private(set) var reports: [HeardReport] = []
    /// The newest position that a primary was known to have since this agent started.
    private(set) var lastPrimary: Position?
    private(set) var trail = PositionTrail()
    /// When a leader other than this member was last heard. The leader's failure came after that.
    private(set) var leaderHeardAt: Instant
    /// Since when this member stands for election, after a leader was last heard.
    private(set) var campaignSince: Instant?
    /// The peers to which the agent was told to keep links, sorted.
    private(set) var links: [PeerAddress] = []
    /// Links that peers have opened to this node.
    private var channels: [(member: MemberID, channel: Channel)] = []
    /// The system identifier whose positions count; nil in a cluster that has had one only.
    private var system: UInt64?

    init(now: Instant) { leaderHeardAt = now }

    func report(of member: MemberID) -> HeardReport? {
        let index = index(of: member)
        return index < reports.count && reports[index].member == member ? reports[index] : nil
    }

    func channel(of member: MemberID) -> Channel? { channels.first { $0.member == member }?.channel }

    mutating func linked(by member: MemberID, on channel: Channel) {
        channels.removeAll { $0.member == member }
        channels.append((member, channel))
        if channels.count > Self.channelLimit { channels.removeFirst() }
    }

    /// - Returns: whether the peers differ from those before.
    mutating func link(to peers: [PeerAddress]) -> Bool {
        let sorted = peers.sorted()
        guard sorted != links else { return false }
        links = sorted
        return true
    }

    /// - Returns: false when a later beacon of that term is known, which stays.
    mutating func heard(_ new: Beacon, at now: Instant) -> Bool {
        leaderHeardAt = now
        campaignSince = nil
        if let known = beacon?.beacon, known.term == new.term, known.sequence > new.sequence { return false }
        if new.opened, beacon?.beacon.opened == false { reopenedAt = now }
        beacon = HeardBeacon(beacon: new, at: now)
        if new.opened { openBeacon = beacon }
        if new.primary != nil, let position = new.position { primaryReached(position, at: now) }
        return true
    }

    mutating func heard(_ heard: HeardReport) {
        var heard = heard
        heard.report.keepPositions(of: system)
        heard.report.unfitCode = heard.report.unfitCode ?? heard.report.unfit.map(ReasonCode.init(released:))
        heard.report.reasonCode =
            heard.report.reasonCode ?? heard.report.reason.map(ReasonCode.init(released:))
        let index = index(of: heard.member)
        if index < reports.count, reports[index].member == heard.member {
            reports[index] = heard
        } else {
            reports.insert(heard, at: index)
        }
    }

    /// Takes a report that the leader passed on, unless a newer one is known.
    mutating func heard(_ line: RosterLine, at now: Instant) {
        let at = now - .milliseconds(max(0, line.ageMilliseconds))
        if let known = report(of: line.member), known.at >= at { return }
        heard(HeardReport(member: line.member, report: line.report, at: at))
    }

    mutating func primaryReached(_ position: Position, at now: Instant) {
        lastPrimary = position
        trail.note(position.lsn, at: now)
    }

    mutating func admitPositions(of system: UInt64?) {
        self.system = system
        for index in reports.indices { reports[index].report.keepPositions(of: system) }
    }

    mutating func forgetPositions() {
        (beacon, openBeacon, lastPrimary, trail) = (nil, nil, nil, PositionTrail())
    }

    mutating func prune(to document: ClusterDocument) {
        reports.removeAll { document.member($0.member) == nil }
    }

    mutating func campaigning(at now: Instant) { campaignSince = campaignSince ?? now }
    mutating func elected() { campaignSince = nil }
    mutating func steppedDown(at now: Instant) { leaderHeardAt = now }

    /// Where the member's report is or belongs. A binary search, as each roster asks for every member.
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

import Consensus

/// What this node has announced last, so that it announces each change once.
struct Announcer: Sendable {
    /// The facts that the leader decides by. A change is sent without waiting for the next heartbeat.
    struct News: Hashable {
        var state: MemberState
        var role: MemberRole
        var streaming: Bool
        var dataState: DataState
        var unfit: String?
        var leader: MemberID
        /// Only while the disk is filling.
        var diskPercent: Int?
        var upgrade: UpgradeProgress?
        /// Only while the primary stops for an upgrade.
        var position: Position?
        var notReady: [ReadinessFault]
        var isProven: Bool
        var areCollationsUnchecked: Bool
        var raised: [Problem.Key]?
    }

    private var route: Route?
    private var news: News?
    private var promotionObstacle: String?
    private var beacon: (content: Beacon, madeAt: Instant)?
    /// On the leader: when each member is sent the roster next.
    private var rosterDue: [MemberID: Instant] = [:]
    /// Built once per round of heartbeats. Otherwise the cost would be quadratic in the number of members.
    private(set) var roster: [RosterLine]?

    // Each `changed` remembers the value, and returns whether it differs from the one before.

    mutating func changed(route new: Route) -> Bool { Self.replace(&route, by: new) }
    mutating func changed(news new: News) -> Bool { Self.replace(&news, by: new) }
    mutating func changed(promotionObstacle new: String?) -> Bool {
        Self.replace(&promotionObstacle, by: new)
    }

    private static func replace<Value: Equatable>(_ known: inout Value, by new: Value) -> Bool {
        guard known != new else { return false }
        known = new
        return true
    }

    /// Gives the beacon its sequence. Equal beacons of one instant are one message to several members.
    mutating func numbered(_ content: Beacon, at now: Instant) -> Beacon {
        var next = content
        next.sequence = beacon?.content.sequence ?? 0
        if beacon?.content != next || beacon?.madeAt != now { next.sequence += 1 }
        beacon = (next, now)
        return next
    }

    /// Returns whether the member is due for the roster, and if so lets `interval` pass before the next.
    mutating func takeRosterTurn(of member: MemberID, interval: Duration, at now: Instant) -> Bool {
        if let due = rosterDue[member], now < due { return false }
        rosterDue[member] = now + interval
        return true
    }

    mutating func madeRoster(_ lines: [RosterLine]) { roster = lines }
    mutating func roundBegan() { roster = nil }
    mutating func elected() { rosterDue = [:] }
}

import Consensus

/// Remembers what this node last announced to other members, to its proxy and in the event log, so that each
/// change is announced only once.
struct AnnouncementState: Sendable {
    /// The parts of a member's report on which the Raft leader bases its decisions. When one of them changes,
    /// the member sends its report at once instead of waiting for the next heartbeat.
    struct UrgentReportFields: Hashable {
        var state: MemberState
        var role: MemberRole
        var streaming: Bool
        var dataState: DataState
        var unfit: String?
        var leader: MemberID
        /// How full the member's disk is, in per cent; nil unless the disk is running out of space.
        var diskPercent: Int?
        var upgrade: StandbyUpgradeProgress?
        /// The member's WAL position; nil except in the phase of a major upgrade in which the primary stops.
        var position: WALPosition?
        var notReady: [ReadinessFault]
        var isProven: Bool
        var areCollationsUnchecked: Bool
        var raised: [Problem.Key]?
        var paths: [PathCheck]?
    }

    private var route: Route?
    private var news: UrgentReportFields?
    private var promotionObstacle: String?
    /// The last beacon that this node built, and when. A beacon is the Raft leader's announcement of the
    /// primary's state, which is sent with every heartbeat.
    private var beacon: (content: PrimaryAnnouncement, madeAt: Instant)?
    /// On the Raft leader: the earliest time at which each member is sent `roster` again.
    private var rosterDue: [MemberID: Instant] = [:]
    /// The latest reports of all members, which the Raft leader attaches to heartbeats; nil until needed.
    ///
    /// The list is built once per round of heartbeats. Building it for each recipient would take time
    /// quadratic in the number of members.
    private(set) var roster: [RosterEntry]?

    // Each `changed` method stores the new value, and returns whether it differs from the previous value.

    mutating func changed(route new: Route) -> Bool { Self.replace(&route, by: new) }
    mutating func changed(news new: UrgentReportFields) -> Bool { Self.replace(&news, by: new) }
    mutating func changed(promotionObstacle new: String?) -> Bool {
        Self.replace(&promotionObstacle, by: new)
    }

    private static func replace<Value: Equatable>(_ known: inout Value, by new: Value) -> Bool {
        guard known != new else { return false }
        known = new
        return true
    }

    /// Returns the beacon `content` with its sequence number set. An identical beacon built at the same
    /// instant gets the same number, because it is one announcement that is sent to several members.
    mutating func numbered(_ content: PrimaryAnnouncement, at now: Instant) -> PrimaryAnnouncement {
        var next = content
        next.sequence = beacon?.content.sequence ?? 0
        if beacon?.content != next || beacon?.madeAt != now { next.sequence += 1 }
        beacon = (next, now)
        return next
    }

    /// Returns whether it is time to send `roster` to `member`. If so, the member's next turn is set to
    /// `interval` from now.
    mutating func takeRosterTurn(of member: MemberID, interval: Duration, at now: Instant) -> Bool {
        if let due = rosterDue[member], now < due { return false }
        rosterDue[member] = now + interval
        return true
    }

    mutating func madeRoster(_ lines: [RosterEntry]) { roster = lines }
    mutating func roundBegan() { roster = nil }
    mutating func elected() { rosterDue = [:] }
}

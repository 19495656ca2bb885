public import Consensus
public import Platform
public import Supervision

/// One member of the cluster, as a row of `matriarch member list`. The row leaves out the member's passwords,
/// which stay in the cluster document (the state that all agents share).
public struct MemberListRow: Codable, Hashable, Sendable {
    public var name: String
    public var address: String
    public var region: String
    public var kind: String
    public var voter: Bool
    public var incarnation: Int
    public var tags: [String]

    public init(_ member: Member, of document: ClusterDocument) {
        name = member.id.name
        address = member.address
        region = member.region
        kind = member.kindName
        voter = document.voters.contains(member.id)
        incarnation = member.incarnation
        tags = member.tags
    }
}

/// An event of the cluster's history, with a human-readable timestamp. This type is used for the lines of
/// `matriarch events`, for the lines of the journal file, and for the reply to another agent that collects
/// the events of all members.
public struct LoggedEvent: Codable, Hashable, Sendable {
    public var time: String
    public var term: Term
    public var node: String
    public var kind: String
    public var level: String
    public var text: String
    public var rule: String?
    public var phases: [EventRecord.Phase]
    public var cause: EventRecord.TakeoverCause?
    public var former: String?
    public var downtime: Outage?
    /// The alarm that this event raises or clears, or nil if the event belongs to no alarm. See
    /// `EventRecord.alarm`.
    public var alarm: Problem.Key?

    /// Creates a timestamped event from a record.
    ///
    /// - Parameter time: The wall-clock time of the event, in the format of `WallClock.iso8601`.
    public init(_ record: EventRecord, time: String = WallClock.iso8601()) {
        self.time = time
        term = record.term
        node = record.member.name
        kind = record.kind
        level = record.level.rawValue
        text = record.text
        rule = record.rule
        phases = record.phases
        cause = record.cause
        former = record.former?.name
        (downtime, alarm) = (record.outage, record.alarm)
    }

    public func isOf(_ kind: EventKind) -> Bool { self.kind == kind.rawValue }
}

/// Returns the error message for a command that was given a `name` that is not one of the cluster's
/// `members`.
public func notAMember(_ name: String, of members: [String]) -> String {
    "\(name) is not a member; the members are \(members.joined(separator: ", "))"
}

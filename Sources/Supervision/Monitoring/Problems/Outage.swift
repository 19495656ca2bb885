import Consensus

/// One interruption of writes, from the last commit before it to the first commit after it. The coding keys
/// are the JSON keys that `matriarch events --json` prints.
public struct Outage: Hashable, Codable, Sendable {
    public var milliseconds: Int64
    /// Whether the real downtime may have been longer than `milliseconds`. This is the case if no running
    /// agent saw the downtime begin, if the old primary's own agent did not see it begin, or if applications
    /// still can't write.
    public var isLowerBound: Bool
    /// What was observed to interrupt the writes. It is nil if the event's `cause` says all that is known.
    public var reason: String?

    private enum CodingKeys: String, CodingKey {
        case milliseconds, reason
        case isLowerBound = "at_least"
    }

    /// The length for a message, in whole seconds, such as "at least 91 s" or "2 h 5 min 7 s".
    var lengthText: String {
        let seconds = isLowerBound ? milliseconds / 1000 : (milliseconds + 500) / 1000
        if seconds == 0 { return (isLowerBound ? "at least " : "") + "\(milliseconds) ms" }
        let text =
            seconds < 600
            ? "\(seconds) s"
            : (seconds < 3600 ? "" : "\(seconds / 3600) h ") + "\(seconds / 60 % 60) min \(seconds % 60) s"
        return (isLowerBound ? "at least " : "") + text
    }
}

/// An interruption of writes that has ended, as the primary announces it to the other members.
struct RecordedOutage: Hashable, Codable, Sendable {
    /// The Raft term of the primary that recorded the interruption. Together with `number`, it identifies the
    /// record.
    var term: Term
    var number: Int
    var outage: Outage
}

/// What a former primary knows first-hand about the end of its own writes. It sends this in its status
/// report, so that its successor does not have to guess.
struct LastWriteAccount: Hashable, Codable, Sendable {
    /// What the member observed to stop its writes; nil if it has observed nothing.
    var reason: String?
}

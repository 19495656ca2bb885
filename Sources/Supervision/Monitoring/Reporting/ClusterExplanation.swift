public import Consensus

/// One node's explanation of the cluster's state, as returned by `matriarch explain --json` and `GET
/// /explain`. It is computed from the same conditions that the agent uses to make its decisions.
public struct ClusterExplanation: Hashable, Codable, Sendable {
    /// Says whether one member could be the primary now, and gives the reasons why or why not.
    public struct PromotionEligibility: Hashable, Codable, Sendable {
        public var name: String
        public var canLead: Bool
        public var reasons: [String]
        /// The name of the rule (a row of the agent's decision table) that the member applied last; nil if
        /// the member is unreachable or has not reported one.
        public var rule: String?
        /// The description of why `rule` exists; nil if this agent does not know the rule.
        public var ruleWhy: String?
        /// What the member's agent reports that it is waiting for; nil if it reports nothing or is
        /// unreachable.
        public var waitsFor: String?

        enum CodingKeys: String, CodingKey {
            case name, reasons, rule
            case canLead = "can_lead"
            case ruleWhy = "rule_why"
            case waitsFor = "waits_for"
        }
    }

    /// One reason why clients cannot write, with its remedy.
    public struct WriteBlocker: Hashable, Codable, Sendable {
        public var reason: String
        /// What an operator can do about the problem; nil when no action is needed.
        public var remedy: String?
    }

    /// A prediction of what would happen to the cluster if one member were lost now.
    public struct MemberLossForecast: Hashable, Codable, Sendable {
        /// Whether writes would continue on the same primary, continue after a failover, or stop.
        public enum Outcome: String, Hashable, Codable, Sendable {
            case writesGoOn = "writes_go_on"
            case takeover
            case writesStop = "writes_stop"
        }

        /// The names of the members that this prediction is about. Losing any one of them has this outcome.
        public var lost: [String]
        public var outcome: Outcome
        /// The members that could be promoted; empty unless the outcome is a takeover. The first would be
        /// chosen now, but another is chosen if it has more WAL at the time of the failover.
        public var successors: [String]
        /// Whether the cluster would still accept writes if, after this loss, any one more member were lost.
        public var bearsAnother: Bool
        public var text: String
        /// The expected write downtime, in seconds; nil unless the outcome is a takeover.
        public var downtimeSeconds: Double?

        enum CodingKeys: String, CodingKey {
            case lost, outcome, successors, text
            case bearsAnother = "bears_another"
            case downtimeSeconds = "downtime_seconds"
        }
    }

    /// A prediction of what would happen to the cluster if all members of one zone were lost now.
    public struct ZoneLossForecast: Hashable, Codable, Sendable {
        public var zone: String
        public var lost: [String]
        public var outcome: MemberLossForecast.Outcome
        public var text: String
    }

    public var cluster: String
    /// The name of the node that produced this explanation.
    public var node: String
    public var term: Term
    public var primary: String?
    public var writable: Bool
    /// One sentence that says which member is the primary and whether it accepts writes.
    public var summary: String
    /// The reasons why the current primary holds that role; empty when there is no primary.
    public var reasons: [String]
    public var blockages: [WriteBlocker]
    public var members: [PromotionEligibility]
    public var losses: [MemberLossForecast]
    /// The predicted effect of losing each zone. It is nil when there is no primary.
    public var zoneLosses: [ZoneLossForecast]?
    /// The problems from `StatusReport.problems` that are alarms, which means that they need an operator.
    public var alarms: [Problem]?

    enum CodingKeys: String, CodingKey {
        case cluster, node, term, primary, writable, summary, reasons, members, alarms
        case blockages = "blocked_by"
        case losses = "next_losses"
        case zoneLosses = "zone_losses"
    }

    /// Returns a copy of the explanation whose lists contain only the entries about `member`.
    public func about(_ member: String) -> ClusterExplanation {
        var part = self
        part.members = members.filter { $0.name == member }
        part.alarms = alarms?.filter { $0.member == member }
        part.losses = losses.filter { $0.lost.contains(member) }
        part.zoneLosses = zoneLosses?.filter { $0.lost.contains(member) }
        for index in part.losses.indices { part.losses[index].lost = [member] }
        return part
    }
}

// These encoders write null for a missing value instead of omitting its key, as `StatusReport` does. A
// script can then distinguish an empty value from a key that was renamed. Only `alarms` is omitted when nil.
extension ClusterExplanation {
    public func encode(to encoder: any Encoder) throws {
        var keys = encoder.container(keyedBy: CodingKeys.self)
        try keys.encode(cluster, forKey: .cluster)
        try keys.encode(node, forKey: .node)
        try keys.encode(term, forKey: .term)
        try keys.encode(primary, forKey: .primary)
        try keys.encode(writable, forKey: .writable)
        try keys.encode(summary, forKey: .summary)
        try keys.encode(reasons, forKey: .reasons)
        try keys.encode(blockages, forKey: .blockages)
        try keys.encode(members, forKey: .members)
        try keys.encode(losses, forKey: .losses)
        try keys.encode(zoneLosses ?? [], forKey: .zoneLosses)
        try keys.encodeIfPresent(alarms, forKey: .alarms)
    }
}

extension ClusterExplanation.PromotionEligibility {
    public func encode(to encoder: any Encoder) throws {
        var keys = encoder.container(keyedBy: CodingKeys.self)
        try keys.encode(name, forKey: .name)
        try keys.encode(canLead, forKey: .canLead)
        try keys.encode(reasons, forKey: .reasons)
        try keys.encode(rule, forKey: .rule)
        try keys.encode(ruleWhy, forKey: .ruleWhy)
        try keys.encode(waitsFor, forKey: .waitsFor)
    }
}

extension ClusterExplanation.WriteBlocker {
    enum CodingKeys: String, CodingKey { case reason, remedy }

    public func encode(to encoder: any Encoder) throws {
        var keys = encoder.container(keyedBy: CodingKeys.self)
        try keys.encode(reason, forKey: .reason)
        try keys.encode(remedy, forKey: .remedy)
    }
}

public import Consensus

/// Why things are as they are, as one node sees it: `matriarch explain --json` and `GET /explain`. Every
/// answer comes from the predicates that decide.
public struct Explanation: Hashable, Codable, Sendable {
    /// Whether a member could be primary now, and every reason for that.
    public struct Candidate: Hashable, Codable, Sendable {
        public var name: String
        public var canLead: Bool
        public var reasons: [String]
        /// The rule that the member applied last, and the reason for that rule.
        public var rule: String?
        public var ruleWhy: String?
        /// What the member reports that it waits for.
        public var waitsFor: String?

        enum CodingKeys: String, CodingKey {
            case name, reasons, rule
            case canLead = "can_lead"
            case ruleWhy = "rule_why"
            case waitsFor = "waits_for"
        }
    }

    /// What keeps clients from writing.
    public struct Blockage: Hashable, Codable, Sendable {
        public var reason: String
        /// What an operator can do; nil when waiting is enough.
        public var remedy: String?
    }

    /// What would happen to the cluster if a machine were lost now.
    public struct Loss: Hashable, Codable, Sendable {
        public enum Outcome: String, Hashable, Codable, Sendable {
            case writesGoOn = "writes_go_on"
            case takeover
            case writesStop = "writes_stop"
        }

        /// The loss of any one of these members has this outcome.
        public var lost: [String]
        public var outcome: Outcome
        /// The members that would take over: the first as things stand, another if it has more WAL by then.
        public var successors: [String]
        /// Whether writes would survive any one loss after this one.
        public var bearsAnother: Bool
        public var text: String
        /// Of a takeover: how long writes are expected to stop.
        public var downtimeSeconds: Double?

        enum CodingKeys: String, CodingKey {
            case lost, outcome, successors, text
            case bearsAnother = "bears_another"
            case downtimeSeconds = "downtime_seconds"
        }
    }

    /// What would happen to the cluster if all members of a zone were lost now.
    public struct ZoneLoss: Hashable, Codable, Sendable {
        public var zone: String
        public var lost: [String]
        public var outcome: Loss.Outcome
        public var text: String
    }

    public var cluster: String
    /// The node that answers.
    public var node: String
    public var term: Term
    public var primary: String?
    public var writable: Bool
    /// Which member is primary and whether it takes writes, in one sentence.
    public var summary: String
    /// Why the primary is the primary.
    public var reasons: [String]
    public var blockages: [Blockage]
    public var members: [Candidate]
    public var losses: [Loss]
    /// Nil from an agent before release 0.4.
    public var zoneLosses: [ZoneLoss]?
    /// The alarms among `StatusReport.problems`.
    public var alarms: [Problem]?

    enum CodingKeys: String, CodingKey {
        case cluster, node, term, primary, writable, summary, reasons, members, alarms
        case blockages = "blocked_by"
        case losses = "next_losses"
        case zoneLosses = "zone_losses"
    }

    /// The part of the explanation that concerns one member.
    public func about(_ member: String) -> Explanation {
        var part = self
        part.members = members.filter { $0.name == member }
        part.alarms = alarms?.filter { $0.member == member }
        part.losses = losses.filter { $0.lost.contains(member) }
        part.zoneLosses = zoneLosses?.filter { $0.lost.contains(member) }
        for index in part.losses.indices { part.losses[index].lost = [member] }
        return part
    }
}

// As in the status: every key is there, so that a script can tell "nothing" from "renamed".
extension Explanation {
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

extension Explanation.Candidate {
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

extension Explanation.Blockage {
    enum CodingKeys: String, CodingKey { case reason, remedy }

    public func encode(to encoder: any Encoder) throws {
        var keys = encoder.container(keyedBy: CodingKeys.self)
        try keys.encode(reason, forKey: .reason)
        try keys.encode(remedy, forKey: .remedy)
    }
}

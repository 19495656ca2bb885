public import Consensus

/// A switchover or a restart that an operator has scheduled for a later time.
///
/// The command is stored in the cluster document (the cluster's shared state). The decision code in `Node`
/// never reads the wall clock, so the leader's agent watches the time and then submits the command as an
/// operator would.
public struct ScheduledCommand: Hashable, Codable, Sendable {
    public enum Kind: String, Hashable, Codable, Sendable {
        case switchover = "switchover"
        case restart = "restart"
    }

    public var kind: Kind
    /// The time at which the command is due, in seconds since 1970.
    public var at: Int64
    /// The target of the switchover, or the member to restart. Nil means the best candidate for a switchover,
    /// and a rolling restart of all members for a restart.
    public var member: MemberID?
    /// The region to which a switchover moves the primary; nil if no region was requested.
    public var region: String?
    /// Whether the operator has agreed that the switchover empties unlogged tables. Nil means false.
    public var acceptsLoss: Bool?

    public init(_ kind: Kind, at: Int64, member: MemberID?, region: String? = nil) {
        (self.kind, self.at, self.member, self.region) = (kind, at, member, region)
    }

    /// A description of the command without its time, for example "switchover to pg2".
    public var text: String {
        switch kind {
        case .switchover:
            "switchover" + ((member?.name ?? region.map { "region \($0)" }).map { " to \($0)" } ?? "")
        case .restart: member.map { "restart of \($0)" } ?? "rolling restart"
        }
    }

    /// Returns whether this command and `other` cannot both be scheduled. A cluster allows one scheduled
    /// switchover, one rolling restart, and one restart for each member.
    fileprivate func competes(with other: ScheduledCommand) -> Bool {
        kind == other.kind && (kind == .switchover || member == other.member)
    }
}

/// A request to change the cluster's list of scheduled commands.
public enum ScheduleChange: Hashable, Codable, Sendable {
    case add(command: ScheduledCommand)
    /// Cancels the scheduled commands of the given kind: those for `member`, or all of them if `member` is
    /// nil.
    case abort(kind: ScheduledCommand.Kind, member: MemberID?)
    /// Removes a command that is due from the list, so that the requesting agent can run it. Only the first
    /// such request is accepted, which ensures that the command runs at most once.
    case take(command: ScheduledCommand)
}

extension Node {
    mutating func handleScheduleCommand(_ change: ScheduleChange, _ document: ClusterDocument)
        -> CommandAnswer
    {
        if switchover.isRunning { return .tryAgain(CommandAnswer.notNow("a switchover is under way")) }
        guard raft.canPropose else {
            return .tryAgain(
                CommandAnswer.notNow("another change of the cluster's configuration is still in progress"))
        }
        var next = document
        let lines: [String]
        switch change {
        case .add(let command):
            if let refusal = refusal(to: command, document) { return refusal }
            next.scheduled = (document.scheduled + [command]).sorted { $0.at < $1.at }
            lines = ["a \(command.text) is scheduled"]
        case .abort(let kind, let member):
            let ended = document.scheduled.filter {
                $0.kind == kind && (member == nil || $0.member == member)
            }
            if ended.isEmpty { return .refused("no such \(kind.rawValue) is scheduled") }
            next.scheduled.removeAll(where: ended.contains)
            lines = ended.map { "the scheduled \($0.text) was cancelled" }
        case .take(let command):
            guard document.scheduled.contains(command) else {
                return .refused("the \(command.text) is not scheduled any more")
            }
            next.scheduled.removeAll { $0 == command }
            lines = ["the scheduled \(command.text) is due"]
        }
        for line in lines { record(.scheduled, .notice, line) }
        stepRaft(.propose(next))
        return CommandAnswer(verdict: .accepted, lines: lines)
    }

    private func refusal(to command: ScheduledCommand, _ document: ClusterDocument) -> CommandAnswer? {
        if let id = command.member {
            guard let member = document.member(id) else { return .refused("\(id) is not a member") }
            if member.kind == .witness {
                return .refused("\(id) is a \(member.kindName): it runs no Postgres")
            }
            if command.kind == .switchover, member.neverLeads {
                return .refused("\(id) can't become primary, because it is tagged nofailover or priority=0")
            }
        }
        if let region = command.region, !document.members.contains(where: { $0.region == region }) {
            return .refused("no member is in region \(region)")
        }
        if let other = document.scheduled.first(where: command.competes) {
            return .refused(
                "a \(other.text) is scheduled already: cancel it with "
                    + "`matriarch \(other.kind.rawValue) --abort`"
            )
        }
        return nil
    }
}

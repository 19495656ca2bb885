public import Consensus

/// A request to the cluster, which comes from an operator or from a signal to the agent.
public enum Command: Hashable, Codable, Sendable {
    /// Hand the primary role over to `target`, or to the best candidate if `target` is nil. If `region` is
    /// set, the primary moves to that region.
    case switchover(target: MemberID?, region: String? = nil, dryRun: Bool, reason: String)
    /// Cancel a switchover that has not stopped the primary yet.
    case callOff
    /// Promote `target`, or the best surviving member if `target` is nil, even though acknowledged writes may
    /// be lost. Without the operator's `DataLossConsent` the command is a dry run.
    case forceFailover(target: MemberID?, DataLossConsent?)
    /// Continue with the reachable members after a majority of the voters is permanently lost, in `region` if
    /// that is set. `missing` repeats the members that the dry run reported as missing, and the list must
    /// still be accurate.
    case forceQuorum(region: String?, missing: [MemberID]?, DataLossConsent?)
    /// Remove a member from the cluster permanently.
    case removeMember(MemberID)
    /// Make a member a voter. `demoteVoter` does the opposite.
    case promoteVoter(MemberID)
    case demoteVoter(MemberID)
    /// Make a member replace its data directory with a new clone.
    case reinitialize(MemberID)
    /// Restart a member's Postgres. The command is answered when Postgres is running again.
    case restartPostgres(MemberID)
    /// Disable automatic failover, either until the command `resume` or for a given time (protocol: Pause).
    case pause(milliseconds: Int64?, until: Int64?)
    case resume
    /// Change the settings that all members of the cluster share.
    case configure(SettingsChange)
    /// Change the cluster's access rules, a role's password or the cluster's secret.
    case secure(SecurityChange)
    /// Change the backup configuration, or record the result of a backup operation.
    case backup(BackupChange)
    /// Schedule a switchover or a restart for a later time, or remove it from the schedule.
    case schedule(change: ScheduleChange)
    /// End Matriarch's management of the cluster. The primary and the standbys remain as ordinary Postgres
    /// servers.
    case release(dryRun: Bool)
    /// Begin, finish or roll back a major upgrade of Postgres.
    case upgrade(request: UpgradeRequest)
    /// Promote a standby cluster, so that it stops replicating from its source and gets a primary of its own.
    /// If `asCopy` is true, the promotion is for a test, and the source stays open.
    case promoteCluster(dryRun: Bool, force: Bool, asCopy: Bool? = nil)
    /// Turn this cluster into a standby cluster: stop accepting writes, and replicate from `source` once that
    /// site has been promoted.
    case demoteCluster(source: SourceConnectionSettings, dryRun: Bool)
    /// The agent has received SIGUSR1. If this node is the primary, switch over to another member. If this
    /// node is a standby, switch over to this node.
    case signalSwitchover
    /// The agent has received SIGTERM. Switch over if this node is the primary, then stop Postgres and exit.
    case stop
}

extension Command {
    /// The node that handles a command. Any other node forwards the command to that node.
    enum CommandExecutor: Equatable {
        /// The node that received the command handles it.
        case here
        case leader
        case member(MemberID)
    }

    var route: CommandExecutor {
        switch self {
        case .switchover, .callOff, .forceFailover, .removeMember, .promoteVoter, .demoteVoter,
            .reinitialize, .pause, .resume, .configure, .secure, .backup, .schedule, .release, .upgrade,
            .promoteCluster, .demoteCluster:
            .leader
        case .restartPostgres(let member): .member(member)
        case .signalSwitchover, .stop, .forceQuorum: .here
        }
    }
}

public struct CommandAnswer: Hashable, Codable, Sendable {
    public enum Verdict: String, Hashable, Codable, Sendable {
        case accepted = "accepted"
        /// The command is unsafe or impossible, and nothing was changed.
        case refused = "refused"
        /// The cluster has no Raft leader or no quorum at the moment. The caller may retry the command.
        case tryAgain = "tryAgain"
    }

    public var verdict: Verdict
    public var reason: String?
    public var reasonCode: ReasonCode?
    /// The lines to print: the steps that a dry run would take, or a description of what was accepted.
    public var content: [CommandOutputLine]
    public var target: MemberID?
    /// The members that the cluster would leave out if the operator forced a new quorum.
    public var without: [MemberID]?
    /// The version of the cluster document (the replicated cluster state) that contains the requested change.
    /// A status that is based on an older version does not reflect the command yet.
    public var document: Version?
    /// The expected write downtime, in seconds. It is set only in the answer to a dry run of a switchover.
    public var downtimeSeconds: Double?
    /// For a change of settings, the parameters whose new values need a restart of Postgres. It is nil for
    /// other commands.
    public var needsRestart: [String]?

    /// The lines of `content` as they are printed, with a prefix before each warning.
    public var lines: [String] { content.map(\.printed) }
    public var warnings: [String] { content.filter(\.isWarning).map(\.printed) }

    private enum CodingKeys: String, CodingKey {
        case verdict, reason, reasonCode, target, without, document
        case content = "lines"
        case downtimeSeconds = "downtime_seconds"
        case needsRestart = "needs_restart"
    }

    public init(
        verdict: Verdict, reason: String? = nil, lines: [String] = [], content: [CommandOutputLine] = [],
        target: MemberID? = nil
    ) {
        (self.verdict, self.reason, self.target) = (verdict, reason, target)
        self.content = lines.map(CommandOutputLine.plain) + content
    }

    static func refused(_ reason: String) -> CommandAnswer {
        CommandAnswer(verdict: .refused, reason: reason)
    }
    static func tryAgain(_ reason: String) -> CommandAnswer {
        CommandAnswer(verdict: .tryAgain, reason: reason)
    }
}

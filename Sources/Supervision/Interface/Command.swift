public import Consensus

/// What an operator or a signal asks of the cluster.
public enum Command: Hashable, Codable, Sendable {
    /// Hand the primary role to `target`, or to the best candidate; to another region when one is named.
    case switchover(target: MemberID?, region: String? = nil, dryRun: Bool, reason: String)
    /// Cancel a switchover that has not stopped the primary yet.
    case callOff
    /// Promote `target`, or the best survivor, though acknowledged writes may be lost. Without a `Consent`
    /// this is a dry run.
    case forceFailover(target: MemberID?, Consent?)
    /// Go on without a majority that is gone for good, in `region` if one is named. `missing` repeats the
    /// members that the dry run reported as missing, and must still be accurate.
    case forceQuorum(region: String?, missing: [MemberID]?, Consent?)
    /// Take a member out of the cluster for good.
    case removeMember(MemberID)
    /// Give a member a vote, or take its vote away.
    case promoteVoter(MemberID)
    case demoteVoter(MemberID)
    /// Have a member clone its data again.
    case reinitialize(MemberID)
    /// Stop and start a member's Postgres; answered when it is back.
    case restartPostgres(MemberID)
    /// No automatic failover until `resume`, or for a given time (protocol: Pause).
    case pause(milliseconds: Int64?, until: Int64?)
    case resume
    /// Change the settings that the cluster shares.
    case configure(SettingsChange)
    /// Change the access rules, a password or the secret.
    case secure(SecurityChange)
    /// Set backups up, or record what became of them.
    case backup(BackupChange)
    /// Keep a switchover or a restart for later, or end it.
    case schedule(change: ScheduleChange)
    /// End the cluster, and leave a plain primary with plain standbys.
    case release(dryRun: Bool)
    /// Begin a major upgrade of Postgres, finish it or roll it back.
    case upgrade(request: UpgradeRequest)
    /// Make a standby cluster an ordinary one.
    case promoteCluster(dryRun: Bool, force: Bool)
    /// Stop writes for good, and follow this source once it is promoted.
    case demoteCluster(source: SourceLogin, dryRun: Bool)
    /// SIGUSR1: switch over away from this node if it is the primary, to this node if it is a standby.
    case signalSwitchover
    /// SIGTERM: switch over if primary, stop Postgres, exit.
    case stop
}

extension Command {
    /// Which node decides on a command.
    enum Route: Equatable {
        /// The node that was asked.
        case here
        case leader
        case member(MemberID)
    }

    var route: Route {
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
        /// Unsafe or impossible; nothing was changed.
        case refused = "refused"
        /// No leader or no quorum now; may be tried again.
        case tryAgain = "tryAgain"
    }

    public var verdict: Verdict
    public var reason: String?
    public var reasonCode: ReasonCode?
    /// The steps that a dry run would take, or what was accepted.
    public var content: [AnswerLine]
    public var target: MemberID?
    /// The members that a forced quorum would go on without.
    public var without: [MemberID]?
    /// The version of the document that holds the request. A status of an older version does not reflect it.
    public var document: Version?
    /// Of a switchover's dry run: how long writes are expected to stop.
    public var downtimeSeconds: Double?
    /// For a change of settings, the parameters whose new values need a restart of Postgres. It is nil for
    /// other commands, and in the answers of earlier releases.
    public var needsRestart: [String]?

    /// The content as it is printed.
    public var lines: [String] { content.map(\.printed) }
    public var warnings: [String] { content.filter(\.isWarning).map(\.printed) }

    private enum CodingKeys: String, CodingKey {
        case verdict, reason, reasonCode, target, without, document
        case content = "lines"
        case downtimeSeconds = "downtime_seconds"
        case needsRestart = "needs_restart"
    }

    public init(
        verdict: Verdict, reason: String? = nil, lines: [String] = [], content: [AnswerLine] = [],
        target: MemberID? = nil
    ) {
        (self.verdict, self.reason, self.target) = (verdict, reason, target)
        self.content = lines.map(AnswerLine.plain) + content
    }

    static func refused(_ reason: String) -> CommandAnswer {
        CommandAnswer(verdict: .refused, reason: reason)
    }
    static func tryAgain(_ reason: String) -> CommandAnswer {
        CommandAnswer(verdict: .tryAgain, reason: reason)
    }
}

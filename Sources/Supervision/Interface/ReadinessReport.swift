public import Consensus

/// What a member tries in order to know that it is ready (protocol: Readiness).
public enum ReadinessCheck: String, CaseIterable, Sendable {
    case login, tls, rules, libraries, writes, programs, start, space, proxy, replication, checksums
    case collations
    // See `PrimaryDuties`.
    case archive, slots, subscriptions, hook
    case secondArchive = "second-archive"
    // The node concludes these from what it knows.
    case postgres, state, agent, role, replay, architecture
    /// The agent would start again with its settings, and the machine has the member's address.
    case settings
    /// The running Postgres has not been tried yet.
    case pending
}

/// One reason why a member is not ready. The keys are those of `not_ready` in the status.
public struct ReadinessFault: Hashable, Codable, Sendable {
    /// A `ReadinessCheck`, as text: a later release may know more of them.
    public var check: String
    public var reason: String
    public var remedy: String
    /// No new client gets in.
    public var barsClients: Bool?
    /// A restart of Postgres would end the fault.
    public var restartRepairs: Bool?
    public var reasonCode: ReasonCode?

    private enum CodingKeys: String, CodingKey {
        case check, reason, remedy, barsClients, reasonCode
        case restartRepairs = "restartMends"
    }

    /// Each heartbeat carries the faults, so Postgres' messages are cut to this length.
    static let longestReason = 400

    public init(
        _ check: ReadinessCheck, _ reason: String, remedy: String, barsClients: Bool = false,
        restartRepairs: Bool = false
    ) {
        (self.check, self.remedy) = (check.rawValue, remedy)
        self.reason = String(reason.prefix(Self.longestReason))
        (self.barsClients, self.restartRepairs) = (barsClients ? true : nil, restartRepairs ? true : nil)
    }

    public func isOf(_ check: ReadinessCheck) -> Bool { self.check == check.rawValue }
}

/// A candidate for the primary role to which a member can't open a replication connection.
public struct FailedSource: Hashable, Codable, Sendable {
    public var member: MemberID
    public var error: String

    public init(_ member: MemberID, error: String) {
        (self.member, self.error) = (member, String(error.prefix(ReadinessFault.longestReason)))
    }
}

/// What the readiness probe is to try. Another plan makes it try again at once.
public struct ReadinessPlan: Hashable, Sendable {
    /// This member's own Postgres, as the others connect to it.
    public var own: Upstream
    /// The other members that may become primary, and that should take a replication connection now.
    public var sources: [Upstream]
    public var access: AccessPolicy?
    /// A primary is open, so the local proxy should lead to it.
    public var triesProxy: Bool
    /// When Postgres last ended or was configured.
    public var changedAt: Instant?
    /// A clone has caught up with the primary.
    public var isDataValid = false
    /// The other members' `MemberReport.damagedFiles`: a clone may have copied the damage from here.
    public var suspectFiles: [String] = []
    /// Nil on a member that is never promoted.
    public var duties: PrimaryDuties?
    /// On the primary: the standbys that have stopped streaming. A change makes it try them at once.
    var idleStandbys: [MemberID] = []
}

/// Something that an operator still has to do, and that does not make a member unready.
public struct RemainingWork: Hashable, Sendable {
    public enum Kind: String, Sendable {
        /// Indexes were built with other collations than those that the primary has now.
        case reindex
        /// Extensions are still at the versions from before a major upgrade.
        case extensionUpdates = "extensions"
        /// pg_upgrade has warned of something that the agent can't check.
        case upgradeWarnings = "warnings"
    }

    public let kind: Kind
    public let cause: String
    public let remedy: String

    public init(_ kind: Kind, _ cause: String, remedy: String) {
        (self.kind, self.cause, self.remedy) = (kind, cause, remedy)
    }
}

/// The result of one round of the readiness probe.
public struct ReadinessReport: Sendable {
    /// When the round began.
    public var takenAt: Instant
    /// The checks that passed, each with what was tried.
    public var passed: [(check: ReadinessCheck, text: String)] = []
    /// The checks that could not be made, or only in part, each with the reason.
    public var unproven: [(check: ReadinessCheck, text: String)] = []
    public var faults: [ReadinessFault] = []
    public var failedSources: [FailedSource] = []
    /// The members whose last replication connection succeeded, in this round or an earlier one.
    public var workingSources: [MemberID] = []
    /// Some of the files with damaged pages, each as its database's directory and its name.
    public var damagedFiles: [String] = []
    public var remainingWork: [RemainingWork] = []

    /// The time between two rounds while nothing changes.
    public static let interval = Duration.seconds(45)
    /// An older report proves nothing: the probe may hang.
    static let validity = interval * 3

    public init(takenAt: Instant) { self.takenAt = takenAt }
}

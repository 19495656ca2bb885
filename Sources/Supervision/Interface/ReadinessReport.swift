public import Consensus

/// The checks that a member runs to find out whether it is ready, which means able to work both as primary
/// and as standby (protocol: Readiness).
public enum ReadinessCheck: String, CaseIterable, Sendable {
    case login, tls, rules, libraries, writes, programs, start, space, proxy, replication, checksums
    case collations
    // The following checks test what the member would have to do as primary, besides serving clients and
    // standbys. See `PrimaryDuties`.
    case archive, slots, subscriptions, hook
    case secondArchive = "second-archive"
    // The following checks need no probe. The agent derives their results from what it already knows.
    case postgres, state, agent, role, replay, architecture
    /// Checks that none of the member's programs keeps crashing, and that it has not run out of a resource.
    case stability
    /// Checks that the agent could start again with its current configuration, and that the machine has the
    /// member's address.
    case settings
    /// Stands for the fact that the checks have not yet run against the running Postgres.
    case pending
}

/// One reason why a member is not ready. The JSON keys are those of the `not_ready` entries in the status
/// output.
public struct ReadinessFault: Hashable, Codable, Sendable {
    /// The raw value of the `ReadinessCheck` that failed. It is a string because a later release may add
    /// checks.
    public var check: String
    public var reason: String
    public var remedy: String
    /// Whether the fault prevents every new client from connecting. Nil means false.
    public var barsClients: Bool?
    /// Whether a restart of Postgres would repair the fault. Nil means false.
    public var restartRepairs: Bool?
    public var reasonCode: ReasonCode?

    private enum CodingKeys: String, CodingKey {
        case check, reason, remedy, barsClients, reasonCode
        case restartRepairs = "restartMends"
    }

    /// The maximum length of `reason`, in characters. Longer messages from Postgres are truncated, because
    /// the faults are sent with every heartbeat.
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

/// A member that may become the primary, and to which the reporting member cannot open a replication
/// connection.
public struct FailedReplicationSource: Hashable, Codable, Sendable {
    public var member: MemberID
    public var error: String

    public init(_ member: MemberID, error: String) {
        (self.member, self.error) = (member, String(error.prefix(ReadinessFault.longestReason)))
    }
}

/// The input of the readiness probe, which says what the probe must test. When the plan changes, the probe
/// runs again at once.
public struct ReadinessPlan: Hashable, Sendable {
    /// The connection parameters with which other members connect to this member's Postgres.
    public var own: Upstream
    /// The other members that may become the primary, and that should accept a replication connection now.
    public var sources: [Upstream]
    public var access: AccessPolicy?
    /// Whether the probe tests the local proxy. This is true while a primary accepts writes, because the
    /// proxy should then route to that primary.
    public var triesProxy: Bool
    /// The last time at which the local Postgres exited, was resumed or was reconfigured.
    public var changedAt: Instant?
    /// Whether the member's data is valid. After a clone, the data becomes valid when the member has caught
    /// up with the primary.
    public var isDataValid = false
    /// The files that other members report as damaged (`MemberReport.damagedFiles`). The probe checks the
    /// same files locally, because a clone may have copied the damage from this member.
    public var suspectFiles: [String] = []
    /// What the member would have to do as primary, such as archiving WAL. It is nil on a member that is
    /// never promoted.
    public var duties: PrimaryDuties?
    /// The standbys that have stopped streaming from this member, if it is the primary. When the list
    /// changes, the probe tests its connections to them at once.
    var idleStandbys: [MemberID] = []
}

/// A task that an operator still has to do, but that does not make a member fail its readiness checks.
public struct RemainingWork: Hashable, Sendable {
    public enum Kind: String, Sendable {
        /// Some indexes must be rebuilt, because they were built with other collations than the primary has
        /// now.
        case reindex
        /// Some extensions still have the versions that they had before a major upgrade.
        case extensionUpdates = "extensions"
        /// pg_upgrade has printed a warning about something that the agent cannot check.
        case upgradeWarnings = "warnings"
    }

    public let kind: Kind
    public let cause: String
    public let remedy: String

    public init(_ kind: Kind, _ cause: String, remedy: String) {
        (self.kind, self.cause, self.remedy) = (kind, cause, remedy)
    }
}

/// The result of one run of the readiness probe, which performs the readiness checks.
public struct ReadinessReport: Sendable {
    /// The time at which this run of the probe began.
    public var takenAt: Instant
    /// The checks that passed, each with a description of what was tested.
    public var passed: [(check: ReadinessCheck, text: String)] = []
    /// The checks that could not be performed, or only in part, each with the reason.
    public var unproven: [(check: ReadinessCheck, text: String)] = []
    public var faults: [ReadinessFault] = []
    public var failedSources: [FailedReplicationSource] = []
    /// The members to which the latest replication connection succeeded, in this run of the probe or an
    /// earlier run.
    public var workingSources: [MemberID] = []
    /// Some of the relation files that have damaged pages. Each entry consists of the database's directory
    /// and the file name.
    public var damagedFiles: [String] = []
    public var remainingWork: [RemainingWork] = []
    /// The warnings about the unlogged tables that a switchover would empty. They are looked for only on a
    /// primary that has a fault.
    public var unloggedLosses: [String] = []

    /// The time between two runs of the readiness probe while nothing changes.
    public static let interval = Duration.seconds(45)
    /// The maximum age of a report. An older report is not trusted, because the probe may be hanging.
    static let validity = interval * 3

    public init(takenAt: Instant) { self.takenAt = takenAt }
}

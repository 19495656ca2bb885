public import Consensus

/// Identifies the PostgreSQL binaries of one major version, for use in a major upgrade.
public struct PostgresPrograms: Hashable, Codable, Sendable {
    public var major: Int
    /// The directory of the binaries, if the operator has named one. If it is nil, the agent searches for the
    /// binaries.
    public var directory: String?

    public init(major: Int, directory: String? = nil) { (self.major, self.directory) = (major, directory) }
}

/// A request to perform one step of a major upgrade on this member.
public struct UpgradeStepPlan: Hashable, Codable, Sendable {
    /// The operations that a member performs during a major upgrade.
    public enum Step: Hashable, Codable, Sendable {
        /// The running primary creates an empty data directory for the new version, and runs a checkpoint.
        case prepare
        /// The stopped primary runs `pg_upgrade`, and packs the upgraded catalogs and other files that the
        /// standbys need.
        case convert
        /// A stopped standby builds its new data directory from hard links to its own data files and from the
        /// files that the member `from` has packed. The old data is not changed. The result `impossible`
        /// means that the standby's old data differs from the primary's.
        case relink(from: MemberID)
        /// The member replaces its old data directory with the new one, and switches to the new version's
        /// binaries.
        case install
        /// The primary makes its old data directory usable again after `convert`.
        case undo
        /// The primary, once it accepts writes again, updates the backup repositories for the changed
        /// version. If `analyzes` is true, it also gathers planner statistics.
        case tend(analyzes: Bool, BackupPolicy?, second: BackupPolicy? = nil)
        /// The member removes the files that are left over from the upgrade.
        case tidy

        var kind: PostgresOperationKind {
            switch self {
            case .prepare: .prepareUpgrade
            case .convert: .convert
            case .relink: .relink
            case .install: .install
            case .undo: .undoUpgrade
            case .tend: .tendUpgrade
            case .tidy: .tidyUpgrade
            }
        }
    }

    public var step: Step
    /// The identifier of the upgrade to which this step belongs (see `MajorUpgrade.id`).
    public var id: String
    public var programs: PostgresPrograms
}

/// The progress of a major upgrade on one member, as recorded on that member's disk.
public struct UpgradeFileState: Hashable, Codable, Sendable {
    /// The step that the upgrade has reached in this member's files.
    public enum Step: String, Hashable, Codable, Sendable {
        /// The upgrade has begun, but has produced nothing usable. If it ends at this step, its files only
        /// need to be removed.
        case begun = "begun"
        case prepared = "prepared"
        /// `pg_upgrade` has been started. From this step on, Postgres must not be started on the old data
        /// directory until `UpgradeStepPlan.Step.undo` has restored it.
        case converting = "converting"
        case converted = "converted"
        case relinked = "relinked"
        case installing = "installing"
        case installed = "installed"

        public var barsOldData: Bool { self == .converting || self == .converted }
    }

    public var id: String
    public var major: Int
    public var step: Step
    /// The system identifier of the new data directory; nil until that directory is complete.
    public var system: UInt64?
    /// The warnings that `pg_upgrade` printed. Nil if it printed none, or if it ran on another member.
    public var warnings: [String]?

    public init(id: String, major: Int, step: Step, system: UInt64? = nil) {
        (self.id, self.major, self.step, self.system) = (id, major, step, system)
    }
}

/// The progress that a standby reports to the Raft leader during a major upgrade, until the cluster switches
/// to the new version or abandons the upgrade.
public struct StandbyUpgradeProgress: Hashable, Codable, Sendable {
    public var id: String
    public var isRelinked: Bool
    public var failure: String?
}

public import Consensus

/// The programs of one major version.
public struct PostgresPrograms: Hashable, Codable, Sendable {
    public var major: Int
    /// Where the operator said that they are; nil has them looked for.
    public var directory: String?

    public init(major: Int, directory: String? = nil) { (self.major, self.directory) = (major, directory) }
}

/// One step of a major upgrade on one member.
public struct UpgradePlan: Hashable, Codable, Sendable {
    public enum Step: Hashable, Codable, Sendable {
        /// On the running primary: make an empty data directory of the new version, and run a checkpoint.
        case prepare
        /// On the stopped primary: run pg_upgrade, and pack what the standbys need.
        case convert
        /// On a stopped standby: build the new data directory from its own files and from what that member
        /// has packed. The old data is not changed. `impossible` means that it differs from the primary's.
        case relink(from: MemberID)
        /// Put the new data in the place of the old, and take the new programs.
        case install
        /// Make the old data usable again after `convert`.
        case undo
        /// On the open primary: tell the backup repository of the version, and gather statistics if asked.
        case tend(analyzes: Bool, BackupPolicy?, second: BackupPolicy? = nil)
        /// Remove the upgrade's files.
        case tidy

        var kind: OrderKind {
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
    /// See `MajorUpgrade.id`.
    public var id: String
    public var programs: PostgresPrograms
}

/// How far an upgrade has got in one member's files.
public struct UpgradeStage: Hashable, Codable, Sendable {
    public enum Step: String, Hashable, Codable, Sendable {
        /// Nothing but leftovers, should the upgrade end here.
        case begun = "begun"
        case prepared = "prepared"
        /// From here on the old data must not be started before `undo`.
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
    /// The system identifier of the new data, once that is complete.
    public var system: UInt64?
    /// On the member that ran pg_upgrade: that program's warnings; nil when it gave none.
    public var warnings: [String]?

    public init(id: String, major: Int, step: Step, system: UInt64? = nil) {
        (self.id, self.major, self.step, self.system) = (id, major, step, system)
    }
}

/// What a standby tells the leader of an undecided upgrade.
public struct UpgradeProgress: Hashable, Codable, Sendable {
    public var id: String
    public var isRelinked: Bool
    public var failure: String?
}

/// Identifies one of a cluster's backup repositories. A cluster can have up to two.
public enum RepositoryOrdinal: String, Hashable, Codable, CaseIterable, Sendable {
    case first = "first"
    case second = "second"
}

/// The state of one backup repository: its settings, a summary of its contents, and the result of its last
/// restore test.
public struct RepositoryState: Hashable, Codable, Sendable {
    public var policy: BackupPolicy
    public var record: RepositorySummary?
    public var verification: BackupVerification?

    /// Whether the repository can restore the cluster up to the present, as far as the primary knows. That
    /// requires a newest backup that is not known to be broken, and no gap in the WAL after that backup.
    var isRestorable: Bool { record?.newest != nil && record?.gap == nil && record?.breakage == nil }
}

extension ClusterDocument {
    /// Returns the state of the first or second backup repository, or nil if that repository is not
    /// configured. Both repositories use the schedule of the first.
    public func backups(_ rank: RepositoryOrdinal) -> RepositoryState? {
        guard let backup else { return nil }
        if rank == .first {
            return RepositoryState(policy: backup, record: backupRecord, verification: backupVerification)
        }
        var second = secondBackups
        second?.policy.schedule = backup.schedule
        return second
    }

    public var repositories: [RepositoryOrdinal] { RepositoryOrdinal.allCases.filter { backups($0) != nil } }

    func rank(of location: String) -> RepositoryOrdinal? {
        repositories.first { backups($0)?.policy.repository.location == location }
    }

    /// The repository to restore from. This is the first repository, unless the second is in a better state:
    /// only the second is restorable, or both are but only the first reports a failure.
    public var bestRepositoryForRestore: RepositoryOrdinal {
        func grade(_ rank: RepositoryOrdinal) -> Int {
            guard let backups = backups(rank), backups.isRestorable else { return 0 }
            return backups.record?.failure == nil ? 2 : 1
        }
        return grade(.second) > grade(.first) ? .second : .first
    }
}

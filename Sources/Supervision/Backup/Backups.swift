/// Which of the cluster's two repositories is meant.
public enum RepositoryRank: String, Hashable, Codable, CaseIterable, Sendable {
    case first = "first"
    case second = "second"
}

/// One repository, with what was found there.
public struct Backups: Hashable, Codable, Sendable {
    public var policy: BackupPolicy
    public var record: BackupRecord?
    public var verification: BackupVerification?

    /// The primary knows of nothing that keeps a restore from reaching the present.
    var isRestorable: Bool { record?.newest != nil && record?.gap == nil && record?.breakage == nil }
}

extension ClusterDocument {
    /// Nil while the cluster has no such repository. Both have the schedule of the first.
    public func backups(_ rank: RepositoryRank) -> Backups? {
        guard let backup else { return nil }
        if rank == .first {
            return Backups(policy: backup, record: backupRecord, verification: backupVerification)
        }
        var second = secondBackups
        second?.policy.schedule = backup.schedule
        return second
    }

    public var repositories: [RepositoryRank] { RepositoryRank.allCases.filter { backups($0) != nil } }

    func rank(of location: String) -> RepositoryRank? {
        repositories.first { backups($0)?.policy.repository.location == location }
    }

    /// The repository to restore from: the first, unless the second is in better order.
    public var soundestRepository: RepositoryRank {
        func grade(_ rank: RepositoryRank) -> Int {
            guard let backups = backups(rank), backups.isRestorable else { return 0 }
            return backups.record?.failure == nil ? 2 : 1
        }
        return grade(.second) > grade(.first) ? .second : .first
    }
}

public import Postgres

/// Chooses among the versions of Postgres that a repository holds.
extension BackupCatalog {
    /// Oldest first. After an upgrade that the repository is not told of yet, the cluster's own is empty.
    var versions: [BackupCatalog] { former + [self] }

    /// The catalog of the version that was the cluster's at the target. A WAL position may lie in two, and
    /// then means the newer.
    ///
    /// - Parameter major: leaves only those of this version to choose from.
    public func version(for target: RestoreTarget, major: Int?) throws(BackupError) -> BackupCatalog {
        let all = versions.filter { one in
            major.map { one.version == "\($0)" && !one.backups.isEmpty } ?? true
        }
        guard let newest = all.last else {
            throw BackupError("the repository has no backup of Postgres \(major ?? 0)\(spans(besides: nil))")
        }
        switch target {
        case .latest: return newest
        case .position(let lsn): return all.last { $0.choice(forLSN: lsn) != nil } ?? newest
        case .time(let time):
            // The archive's times are rounded down to the second.
            let later = all.flatMap { one in one.periods.map { (period: $0, catalog: one) } }
                .filter { time < RestoreTime(seconds: $0.period.end + 1) }
            return later.min { $0.period.number < $1.period.number }?.catalog ?? newest
        }
    }

    /// What the other versions can restore, to be added to a refusal.
    public func spans(besides chosen: BackupCatalog?) -> String {
        versions.filter { $0.systemIdentifier != chosen?.systemIdentifier }.flatMap { one in
            one.spans.suffix(1).map {
                "; the backups of PostgreSQL \(one.version) cover \(BackupText.time($0.from.time)) to "
                    + "\(BackupText.time($0.to.time)) UTC (use `matriarch restore --major \(one.version)`)"
            }
        }.joined()
    }
}

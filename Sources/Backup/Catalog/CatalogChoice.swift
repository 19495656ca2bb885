public import Postgres

/// Chooses which major version of Postgres to restore, for a repository that holds backups of several
/// versions. Each version has its own catalog.
extension BackupCatalog {
    /// The catalogs of all versions, oldest first, with the cluster's current version last. After a major
    /// upgrade, the last catalog is empty until the pgBackRest stanza has been upgraded too.
    var versions: [BackupCatalog] { former + [self] }

    /// Returns the catalog of the version that the cluster was running at the restore target. An LSN can
    /// occur in two versions, in which case the newer version is chosen.
    ///
    /// - Parameter major: If not nil, only catalogs of this major version are considered.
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
            // Archiving times are rounded down to the second, so one second is added to each period's end.
            let later = all.flatMap { one in one.periods.map { (period: $0, catalog: one) } }
                .filter { time < RestoreTime(seconds: $0.period.end + 1) }
            return later.min { $0.period.number < $1.period.number }?.catalog ?? newest
        }
    }

    /// Returns a text that lists the time ranges which the versions other than `chosen` can restore. The text
    /// is appended to the error message when a restore is refused.
    public func spans(besides chosen: BackupCatalog?) -> String {
        versions.filter { $0.systemIdentifier != chosen?.systemIdentifier }.flatMap { one in
            one.spans.suffix(1).map {
                "; the backups of PostgreSQL \(one.version) cover "
                    + "\(BackupTimeFormatter.time($0.from.time)) to "
                    + "\(BackupTimeFormatter.time($0.to.time)) UTC (use "
                    + "`matriarch restore --major \(one.version)`)"
            }
        }.joined()
    }
}

internal import Supervision

/// The Prometheus metrics for backups and WAL archiving. Every member exports them, based on the cluster's
/// shared state and on the primary's heartbeats. A metric is omitted while backups or archiving are off. With
/// two backup repositories, a metric reports the worse of the two values.
extension Metric {
    static let backups = [
        Metric("matriarch_backup_configured", .gauge, "1 when the cluster has a backup repository.") {
            $0.report.status.backup == nil ? 0 : 1
        },
        Metric("matriarch_archive_failing", .gauge, "1 while WAL archiving on the primary is failing.") {
            $0.report.status.archive.map { $0.failure == nil ? 0 : 1 }
        },
        Metric("matriarch_archive_waiting_segments", .gauge, "WAL segments waiting to be archived.") {
            $0.report.status.archive?.lag.map { Double($0.segments) }
        },
        Metric(
            "matriarch_archive_lag_seconds", .gauge,
            "How long the oldest unarchived WAL segment has been waiting."
        ) {
            $0.report.status.archive?.lag.map { Double($0.seconds) }
        },
        Metric(
            "matriarch_archive_rpo_seconds", .gauge,
            "Worst-case data loss (RPO), in seconds of commits, if all members were lost now and the "
                + "cluster had to be restored from backup."
        ) {
            $0.report.status.archive?.lag?.rpoSeconds.map(Double.init)
        },
        failure(
            "matriarch_archive_gap",
            "1 while WAL written after the newest backup is missing from the archive."
        ) {
            $0.record?.gap
        },
        failure("matriarch_backup_failing", "1 when the last backup failed, or the repository can't be read.")
        {
            $0.record?.failure
        },
        failure("matriarch_backup_overdue", "1 while the newest backup is older than the schedule allows.") {
            $0.record?.overdue
        },
        failure("matriarch_backup_damaged", "1 while the newest backup contains pages with checksum errors.")
        {
            $0.record?.damage
        },
        failure("matriarch_backup_verify_failed", "1 when the last restore test failed.") {
            $0.verification?.failure
        },
        time("matriarch_backup_last_timestamp_seconds", "When the newest restorable backup finished.") {
            $0.record?.newest?.ended
        },
        time("matriarch_backup_last_full_timestamp_seconds", "When the newest full backup finished.") {
            $0.record?.newestFull?.ended
        },
        time(
            "matriarch_backup_restorable_from_timestamp_seconds",
            "The earliest point in time to which the cluster can be restored.",
            isLaterWorse: true
        ) {
            $0.record?.restorableFrom
        },
        time("matriarch_backup_verify_timestamp_seconds", "When the last restore test finished.") {
            $0.verification?.ended
        },
    ]

    /// The metrics of a standby cluster, which replicates from an external primary (its source). They are
    /// omitted in an ordinary cluster.
    static let source = [
        Metric(
            "matriarch_source_following", .gauge,
            "1 while this standby cluster streams WAL from its source."
        ) {
            $0.report.status.source == nil ? nil : $0.report.status.followsSource ? 1 : 0
        },
        Metric(
            "matriarch_source_lag_bytes", .gauge,
            "Replication lag of this standby cluster: bytes of the source's WAL that this "
                + "cluster's leader has not replayed yet."
        ) {
            $0.report.status.source?.lagBytes.map(Double.init)
        },
    ]

    private static func failure(
        _ name: String, _ help: String, text: @escaping @Sendable (BackupStatus) -> String?
    ) -> Metric {
        Metric(name, .gauge, help) {
            $0.report.status.repositories.map { text($0.backup) == nil ? 0 : 1 }.max()
        }
    }

    private static func time(
        _ name: String, _ help: String, isLaterWorse: Bool = false,
        seconds: @escaping @Sendable (BackupStatus) -> Int64?
    ) -> Metric {
        Metric(name, .gauge, help) {
            let times = $0.report.status.repositories.compactMap { seconds($0.backup) }
            return (isLaterWorse ? times.max() : times.min()).map(Double.init)
        }
    }
}

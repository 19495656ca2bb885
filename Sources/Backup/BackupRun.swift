internal import Platform
public import Postgres
public import Supervision

/// The progress of a backup, which the primary reports to the command that waits for the backup.
public struct BackupProgress: Hashable, Codable, Sendable {
    public enum Stage: String, Hashable, Codable, Sendable {
        /// No member is currently a primary that accepts writes.
        case withoutPrimary = "without_primary"
        /// The backup waits, because another backup is running.
        case queued = "queued"
        case starting = "starting"
        case copying = "copying"
        /// All files have been copied, and the backup's WAL is being archived.
        case finishing = "finishing"
        case done = "done"
        case failed = "failed"
    }

    public var stage: Stage
    /// The name of the member that takes the backup.
    public var member: String?
    /// The percentage of the backup's bytes that has been copied so far.
    public var percent = 0
    public var label: String?
    /// The repository catalog's entry for the finished backup; nil until the backup is done.
    public var backup: BackupCatalog.Backup?
    public var failure: String?
    /// The label of the backup that the same command took in the cluster's second repository; nil if it took
    /// none there.
    public var second: String?

    public init(_ stage: Stage) { self.stage = stage }

    /// Updates the progress from one line that pgBackRest has logged at the level `detail`.
    mutating func handleLogLine(_ line: String) {
        let text = line.drop { $0 != ":" }.dropFirst(2)
        if text.hasPrefix("backup start archive") {
            stage = .copying
        } else if text.hasPrefix("new backup label = ") {
            label = text.split(separator: " ").last.map(String.init)
        } else if text.hasPrefix("execute "), text.contains("stop") {
            (stage, percent) = (.finishing, 100)
        } else if stage == .copying, let sign = text.lastIndex(of: "%") {
            let number = text[..<sign].reversed().prefix { $0 != " " }.reversed()
            if let whole = Int(String(number.prefix { $0 != "." })) {
                percent = min(max(percent, whole), 100)
            }
        }
    }
}

/// Runs pgBackRest to take one backup of the local primary, and to expire old backups afterwards. Both
/// operations block the calling thread.
public struct BackupRun: Sendable {
    let policy: BackupPolicy
    let instance: PostgresInstance
    let rank: RepositoryOrdinal

    /// How long a backup waits for the agent to apply a newly configured backup policy to Postgres.
    private static let settlingTime = Duration.seconds(30)

    public init(_ policy: BackupPolicy, _ instance: PostgresInstance, rank: RepositoryOrdinal = .first) {
        (self.policy, self.instance, self.rank) = (policy, instance, rank)
    }

    private var tool: PgBackRest { PgBackRest(instance, stanza: policy.repository.stanza, rank: rank) }

    /// Takes a backup of the given type. pgBackRest takes a full backup instead if there is no earlier backup
    /// to build on.
    ///
    /// - Returns: The label of the new backup.
    public func handleLogLine(
        _ kind: BackupCatalog.Kind, isWanted: () -> Bool, onProgress: @escaping (BackupProgress) -> Void
    ) throws(BackupError) -> String {
        try awaitArchiving(by: tool, isWanted: isWanted)
        try recordTimeline(isWanted)
        var progress = BackupProgress(.starting)
        // pgBackRest writes a line for every file to standard output, so errors are sent to standard error,
        // where they are easy to find.
        let arguments = ["--type=\(kind.rawValue)", "--log-level-console=detail", "--log-level-stderr=error"]
        try tool.run(arguments + ["--no-expire-auto", "backup"], within: nil, isWanted: isWanted) { line in
            if line.prefix(12).contains("WARN:"), line.contains(" page"),
                let key = RelationFile.key(namedIn: line)
            {
                DamageRecord.suspect([key], at: instance)
            }
            let before = progress
            progress.handleLogLine(line)
            if progress != before { onProgress(progress) }
        }
        guard let label = progress.label else {
            throw BackupError("pgBackRest did not report the label of the new backup")
        }
        return label
    }

    /// Removes the backups and WAL that are older than the retention period (`--keep`). pgBackRest is given
    /// the number of full backups to keep, not a time, so that a wrong local clock cannot make it delete
    /// backups.
    ///
    /// - Parameters:
    ///   - now: The current time in seconds since 1970, confirmed by the clocks of a majority of the members.
    ///   - broken: The labels of the backups in which a restore test found missing or damaged files.
    public func expire(at now: Int64, broken: [String], isWanted: () -> Bool) throws(BackupError) {
        let info = try tool.run(["info", "--output=json"], within: .seconds(120), isWanted: isWanted)
        let retention = try BackupRetention(parsing: info, broken: broken)
        // 9,999,999 is the highest count that pgBackRest accepts. With it, pgBackRest removes only the
        // leftovers of interrupted backups and expiries.
        let count = retention.fullBackupsToKeep(days: policy.schedule.retentionDays, at: now) ?? 9_999_999
        let words = ["--repo1-retention-full-type=count", "--repo1-retention-full=\(count)", "expire"]
        let lenience = retention.hasDamage ? try tool.optionsToAcceptDamage() : []
        try tool.run(lenience + words, within: nil, isWanted: isWanted)
    }

    /// Runs a checkpoint if none has completed on the current timeline. pgBackRest refuses to back up a
    /// server whose last checkpoint is older than its promotion.
    private func recordTimeline(_ isWanted: () -> Bool) throws(BackupError) {
        let isRecorded = """
            select lpad(to_hex(timeline_id), 8, '0') = lower(left(pg_walfile_name(pg_current_wal_lsn()), 8))
            from pg_control_checkpoint()
            """
        do {
            let session = try instance.openSession(until: .after(.seconds(10)))
            if try session.query(isRecorded, until: .after(Self.settlingTime)).value == "t" { return }
            try session.checkpoint(isWanted: isWanted)
        } catch {
            throw BackupError(
                "the backup needs a checkpoint after the promotion, but could not confirm one: \(error)")
        }
    }

    private func awaitArchiving(by tool: PgBackRest, isWanted: () -> Bool) throws(BackupError) {
        let deadline = Deadline.after(Self.settlingTime)
        while true {
            let archiver: RunningArchiveSettings
            do { archiver = try RunningArchiveSettings(instance, within: .seconds(10)) } catch {
                throw BackupError("can't check whether Postgres archives WAL: \(error)")
            }
            guard archiver.isOn else {
                throw BackupError(
                    "Postgres must be restarted before it archives WAL: run `matriarch restart --rolling`")
            }
            if archiver.command == tool.archiveCommand, try tool.isWritten(policy) { return }
            guard isWanted(), !deadline.isPast else {
                throw BackupError(
                    "Postgres does not archive WAL to \(policy.repository.location): check whether "
                        + "ALTER SYSTEM has set archive_command, and see `matriarch events`"
                )
            }
            Deadline.pause(.milliseconds(200))
        }
    }
}

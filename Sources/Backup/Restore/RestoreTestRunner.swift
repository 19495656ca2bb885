internal import Glibc
internal import Platform
public import Postgres
public import Supervision

/// The progress or result of a restore test (`matriarch backup verify`). The member that runs the test sends
/// it to the member that requested the test, which forwards it to the command line.
public struct RestoreTestProgress: Hashable, Codable, Sendable {
    public var member: String
    public var progress: RestoreProgress?
    /// The result of the test; nil until the test has ended.
    public var result: BackupVerification?
    /// The reason why the member refused to run the test, or cancelled it; nil otherwise.
    public var refusal: String?
    /// Whether the cause of `refusal` is likely to persist, so that retrying soon would not help.
    public var isLasting = false

    private enum CodingKeys: String, CodingKey {
        case member
        case progress
        case result
        case refusal
        case isLasting = "lasting"
    }

    public init(member: String, refusal: String? = nil, isLasting: Bool = false) {
        (self.member, self.refusal, self.isLasting) = (member, refusal, isLasting)
    }
}

/// Runs a restore test on this member. The test restores the newest backup into a temporary directory next to
/// the data directory, replays WAL up to an LSN that the primary has supplied, and then deletes the restored
/// files.
public struct RestoreTestRunner: Sendable {
    /// The disk space, in bytes, that must stay free for the member's own Postgres. The test is cancelled
    /// before it uses this space.
    private static let reserve: UInt64 = 512 << 20

    private let instance: PostgresInstance
    private let member: String
    private let diskLimit: Int?

    /// Prepares a restore test on the member with the given name.
    ///
    /// - Parameter diskLimit: The cluster's `disk_read_only_at`, in percent. The test's files must not fill
    ///   the disk to that level, at which the cluster becomes read-only.
    public init(_ instance: PostgresInstance, member: String, diskLimit: Int? = nil) {
        (self.instance, self.member, self.diskLimit) = (instance, member, diskLimit)
    }

    private var directory: String { instance.directory(of: .verify) }

    /// Whether files of an earlier restore test still exist, because that test was killed.
    public var hasLeftovers: Bool { Files.exists(directory) }

    public func removeLeftovers() {
        do {
            try Restore.empty(directory)
            try Files.removeTree(directory)
        } catch {
            Log.warning("the temporary files of a restore test can't be removed", [("error", "\(error)")])
        }
    }

    /// Runs the test, and returns its result. The call blocks, and permanently lowers the scheduling priority
    /// of the calling thread.
    public func run(
        _ source: RestoreSource, to mark: CurrentRestorePoint, isWanted: @escaping () -> Bool,
        onProgress: @escaping (RestoreProgress) -> Void
    ) -> RestoreTestProgress {
        // On Linux the nice value applies only to the calling thread, and to the processes that this thread
        // starts.
        _ = nice(5)
        removeLeftovers()
        defer { removeLeftovers() }
        var (backup, failure, broken): (String?, String?, String?)
        var lacksRoom: String?
        var log = ""
        do {
            let (plan, tool, _) = try source.plan(
                to: .latest, by: source.tool(on: instance), isTest: true, isWanted: isWanted)
            backup = plan.backup
            let room = DiskSpaceBudget(
                at: Files.directory(of: directory), beside: instance, limit: diskLimit, keeping: Self.reserve)
            lacksRoom = try room.lack(of: plan.neededBytes, for: "the restore")
            if lacksRoom == nil {
                try Files.makeDirectory(directory)
                let restore = Restore(plan, from: tool, into: Restore.resolved(directory), for: .test)
                log = restore.logFile
                _ = try restore.run(
                    as: "a test",
                    isWanted: {
                        lacksRoom = lacksRoom ?? room.exhaustion
                        return lacksRoom == nil && isWanted()
                    }, onProgress: onProgress)
                failure = plan.damage
            }
        } catch {
            let kept = (try? Files.readText(log)).map { instance.keepLog(of: "restore-test", $0) }
            failure = "\(error)".prefix(RepositorySummary.mostTextBytes - 200) + (kept ?? "")
            broken = backup.flatMap { Self.brokenBackup(in: error, restoring: $0) }
        }
        if let lacksRoom { return RestoreTestProgress(member: member, refusal: lacksRoom, isLasting: true) }
        guard isWanted() else {
            return RestoreTestProgress(member: member, refusal: "the restore test was cancelled")
        }
        var news = RestoreTestProgress(member: member)
        news.result = BackupVerification(
            ended: WallClock.now().seconds, member: member, backup: backup, target: mark.lsn, failure: failure
        )
        news.result?.broken = broken
        return news
    }

    /// The exit statuses with which pgBackRest reports a damaged backup file: a wrong checksum, a wrong
    /// format, a missing file and a failed decryption.
    private static let faultsOfFiles: [Int32] = [26, 29, 55, 95]

    /// Returns the label of the backup whose file is missing or damaged according to `error`, or nil for any
    /// other error. The result can differ from `label`, because the file may belong to an earlier backup on
    /// which the restored backup builds.
    private static func brokenBackup(in error: any Error, restoring label: String) -> String? {
        guard let error = error as? BackupError, error.status.map(faultsOfFiles.contains) == true else {
            return nil
        }
        return error.description.firstMatch(of: #//(\d{8}-\d{6}F(?:_\d{8}-\d{6}[DI])?)//#).map {
            String($0.1)
        } ?? label
    }
}

extension BackupSchedule {
    /// Returns the time at which the next restore test is due, in seconds since 1970. Returns nil if tests
    /// are off or there is no backup yet. The first test runs an hour after the first backup, and a failed
    /// test is repeated after a day. A shorter test interval shortens both delays.
    public func verificationDue(after last: BackupVerification?, _ record: RepositorySummary?) -> Int64? {
        guard verifySeconds > 0, let newest = record?.newest else { return nil }
        guard let last else { return (record?.restorableFrom ?? newest.ended) + min(verifySeconds, 3600) }
        return last.ended + (last.failure == nil ? verifySeconds : min(verifySeconds, 86400))
    }
}

internal import Glibc
internal import Platform
public import Postgres
public import Supervision

/// How far a restore test has got, as its member tells the one that asked, and that one the command.
public struct VerifyNews: Hashable, Codable, Sendable {
    public var member: String
    public var progress: RestoreProgress?
    /// Set when the test has ended.
    public var result: BackupVerification?
    /// Why the member makes no test, or has called it off.
    public var refusal: String?
    /// Whether asking again soon would not help.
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

/// The restore test of one member: restores the newest backup beside the data directory, replays to the
/// position that the primary named, and removes it all.
public struct Verify: Sendable {
    /// The test is called off before it takes the room that the member's own Postgres needs.
    private static let reserve: UInt64 = 512 << 20

    private let instance: PostgresInstance
    private let member: String
    private let diskLimit: Int?

    /// - Parameter diskLimit: the cluster's `disk_read_only_at`, which the test's files must not reach.
    public init(_ instance: PostgresInstance, member: String, diskLimit: Int? = nil) {
        (self.instance, self.member, self.diskLimit) = (instance, member, diskLimit)
    }

    private var directory: String { instance.directory(of: .verify) }

    /// Whether a test that was killed has left its files.
    public var hasLeftovers: Bool { Files.exists(directory) }

    public func removeLeftovers() {
        do {
            try Restore.empty(directory)
            try Files.removeTree(directory)
        } catch {
            Log.warning("the temporary files of a restore test can't be removed", [("error", "\(error)")])
        }
    }

    /// Blocks, and lowers the priority of the calling thread for good.
    public func run(
        _ source: RestoreSource, to mark: RestoreMark, isWanted: @escaping () -> Bool,
        onProgress: @escaping (RestoreProgress) -> Void
    ) -> VerifyNews {
        // Linux keeps the value for each thread, and its children inherit it.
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
            let room = DiskRoom(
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
            failure = "\(error)".prefix(BackupRecord.mostTextBytes - 200) + (kept ?? "")
            broken = backup.flatMap { Self.brokenBackup(in: error, restoring: $0) }
        }
        if let lacksRoom { return VerifyNews(member: member, refusal: lacksRoom, isLasting: true) }
        guard isWanted() else { return VerifyNews(member: member, refusal: "the restore test was cancelled") }
        var news = VerifyNews(member: member)
        news.result = BackupVerification(
            ended: WallClock.now().seconds, member: member, backup: backup, target: mark.lsn, failure: failure
        )
        news.result?.broken = broken
        return news
    }

    /// pgBackRest's statuses for a wrong checksum, a wrong format, a missing file and a failed decryption.
    private static let faultsOfFiles: [Int32] = [26, 29, 55, 95]

    /// The file may be that of an earlier backup, on which the restored one builds.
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
    /// When the next restore test is due, in seconds since 1970; nil for never. The first one follows the
    /// first backup by an hour, and one that failed is repeated after a day.
    public func verificationDue(after last: BackupVerification?, _ record: BackupRecord?) -> Int64? {
        guard verifySeconds > 0, let newest = record?.newest else { return nil }
        guard let last else { return (record?.restorableFrom ?? newest.ended) + min(verifySeconds, 3600) }
        return last.ended + (last.failure == nil ? verifySeconds : min(verifySeconds, 86400))
    }
}

import Backup
import Platform
import Postgres

/// Manages the destination directory of one `matriarch restore`. It checks the free disk space, creates the
/// directory, and decides what to remove after a failure.
struct RestoreDirectoryManager {
    /// The number of bytes that must stay free for the member's own Postgres, if the restored copy is on the
    /// same disk.
    private static let reserve: UInt64 = 128 << 20

    /// A text that identifies the restore by its backup and its recovery target. A failed restore can be
    /// resumed only by a restore with the same name.
    let name: String
    private let destination: RestoreDestination
    private let process: RestoreProcess
    /// The deepest directory of the destination path that existed before the restore. Cleaning up removes
    /// only directories below this one.
    private let existing: String
    private let room: DiskSpaceBudget

    init(
        _ name: String, into destination: RestoreDestination, by process: RestoreProcess,
        beside member: PostgresInstance, diskLimit: Int?
    ) throws {
        (self.name, self.destination, self.process) = (name, destination, process)
        (existing, room) = try process.asOperator {
            let existing = destination.existingPart
            return (
                existing,
                DiskSpaceBudget(at: existing, beside: member, limit: diskLimit, keeping: Self.reserve)
            )
        }
    }

    private var path: String { destination.path }

    func check(needing bytes: UInt64) throws {
        if let other = Restore.unfinished(in: path) {
            guard other != name else { return }
            throw BackupError(
                "\(path) holds a failed restore of \(other): repeat that restore, or remove the directory")
        }
        if let lack = try process.asOperator({ try room.lack(of: bytes, for: "the restore") }) {
            throw BackupError(lack)
        }
    }

    /// Creates the destination directory and runs `work`. If `work` fails after the backup has been copied,
    /// the files are kept so that the restore can be resumed, because copying may have taken hours. The files
    /// are removed after an earlier failure, after an interruption, and when disk space runs low.
    ///
    /// - Parameter work: The restore itself. Its argument is a function that returns whether the restore
    ///   should continue.
    func run(log: String, _ work: (_ isWanted: () -> Bool) throws -> Void) throws {
        try process.asOperator {
            try destination.checkEmpty()
            try destination.make(for: (process.user.uid, process.user.gid))
        }
        // The lock prevents a concurrent restore into the same directory from removing this restore's files.
        let lock = Files.isDirectory(path) ? try Files.lockDirectory(path) : nil
        defer { withExtendedLifetime(lock) {} }
        if lock != nil {
            try destination.checkEmpty()
            if try Restore.wasKilledEarly(in: path) { try Restore.empty(path) }
        }
        var callOff: String?
        do {
            guard lock != nil else {
                throw BackupError(
                    "\(CurrentUser.name) has no permission to enter the parent directories of \(path)")
            }
            try work {
                callOff = callOff ?? room.exhaustion.map { "the restore was cancelled: \($0)" }
                return callOff == nil && RestoreProcess.isWanted()
            }
        } catch {
            if !RestoreProcess.isWanted() { callOff = "the restore was interrupted" }
            if callOff == nil, Restore.unfinished(in: path) != nil {
                throw BackupError(
                    "\(error)\n\(path) still holds the unfinished restore of \(name), and Postgres "
                        + "is not running in it. The log of the WAL replay is \(log). To continue, first "
                        + "fix the cause (you may edit the directory's settings files). Then repeat "
                        + "the command. To give up, remove the directory")
            }
            throw BackupError(
                "\(callOff ?? "\(error)")\n\(path): Postgres is not running in this directory\(remove())")
        }
    }

    private func remove() -> String {
        do {
            try Restore.empty(path)
            try process.asOperator { try destination.removeCreatedDirectories(below: existing) }
            return ", and the restored files were removed"
        } catch { return "; remove the remaining files by hand (\(error))" }
    }
}

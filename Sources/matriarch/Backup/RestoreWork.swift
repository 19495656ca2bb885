import Backup
import Platform
import Postgres

/// The directory of one `matriarch restore`: whether it has room, and what is left of it after a failure.
struct RestoreWork {
    /// What a copy leaves to the member's own Postgres on a disk that they share.
    private static let reserve: UInt64 = 128 << 20

    /// Says which backup and which target. Only the same restore goes on with what a failed one has left.
    let name: String
    private let destination: RestoreDestination
    private let process: RestoreProcess
    /// The part of the path that was there before.
    private let existing: String
    private let room: DiskRoom

    init(
        _ name: String, into destination: RestoreDestination, by process: RestoreProcess,
        beside member: PostgresInstance, diskLimit: Int?
    ) throws {
        (self.name, self.destination, self.process) = (name, destination, process)
        (existing, room) = try process.asOperator {
            let existing = destination.existingPart
            return (existing, DiskRoom(at: existing, beside: member, limit: diskLimit, keeping: Self.reserve))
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

    /// Creates the directory. A backup that is copied stays if the work fails by itself, since it may have
    /// taken hours; otherwise all is taken back.
    ///
    /// - Parameter work: gets a function that says whether it may continue.
    func run(log: String, _ work: (_ isWanted: () -> Bool) throws -> Void) throws {
        try process.asOperator {
            try destination.checkEmpty()
            try destination.make(for: (process.user.uid, process.user.gid))
        }
        // A second restore into the directory must not remove the files of the first.
        let lock = Files.isDirectory(path) ? try Files.lockDirectory(path) : nil
        defer { withExtendedLifetime(lock) {} }
        if lock != nil { try destination.checkEmpty() }
        var callOff: String?
        do {
            guard lock != nil else {
                throw BackupError(
                    "\(OwnUser.name) has no permission to enter the parent directories of \(path)")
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
            try process.asOperator { try destination.unmake(below: existing) }
            return ", and the restored files were removed"
        } catch { return "; remove the remaining files by hand (\(error))" }
    }
}

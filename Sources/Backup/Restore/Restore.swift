internal import Glibc
internal import Migration
internal import Platform
public import Postgres

/// The progress of a restore: its current phase, and how many bytes of that phase are done.
public struct RestoreProgress: Hashable, Codable, Sendable {
    public enum Phase: String, Codable, Sendable {
        case copying = "copying"
        case replaying = "replaying"
    }

    public var phase: Phase
    public var bytes: UInt64
    /// The total number of bytes in the current phase. It is only an estimate while WAL is replayed to a
    /// target time.
    public var totalBytes: UInt64

    private enum CodingKeys: String, CodingKey {
        case phase
        case bytes
        case totalBytes = "total_bytes"
    }
}

/// Restores a backup into an empty directory, and replays WAL up to the plan's recovery target
/// (docs/internals/backup.md). The result is the data directory of a primary that was shut down cleanly.
public struct Restore {
    /// What the restored data will be used for.
    public enum Purpose: Sendable {
        /// The data is for a standalone Postgres, on a machine that may also run a cluster member.
        case copy
        /// The data is for a restore test, and is deleted afterwards.
        case test
        /// The data is for a new cluster. Its tablespaces are restored to the paths that they had in the old
        /// cluster.
        case cluster
    }

    let tool: PgBackRest
    let plan: RestorePlan
    let purpose: Purpose
    /// The Postgres instance for the restored data: the target directory, and the Postgres programs that run
    /// on it.
    let instance: PostgresInstance

    /// Prepares a restore, without changing anything yet.
    ///
    /// - Parameter directory: The target directory, as an absolute path without symbolic links.
    public init(_ plan: RestorePlan, from tool: PgBackRest, into directory: String, for purpose: Purpose) {
        var instance = tool.instance
        (instance.dataDirectory, instance.walDirectory) = (directory, nil)
        (self.plan, self.tool, self.purpose, self.instance) = (plan, tool, purpose, instance)
    }

    /// The result of a successful restore, as it is reported to the operator.
    public struct Outcome {
        /// The timestamp of the last transaction that was replayed; nil if none was replayed.
        public var lastCommit: RestoreTime?
        public var notes: [String] = []
    }

    private static let workName = "matriarch.restoring"

    /// A subdirectory of the restored data directory for temporary files. They are needed only until the
    /// restored Postgres is in use.
    var workDirectory: String { instance.data(Self.workName) }
    public var logFile: String { workDirectory + "/replay.log" }
    private var replayedMarker: String { workDirectory + "/replayed" }

    /// Returns the name (see `run`) of an unfinished restore that has already copied its backup into
    /// `directory`. Returns nil if the directory holds no such restore.
    public static func unfinished(in directory: String) -> String? {
        try? Files.readText("\(directory)/\(workName)/copied")
    }

    /// Returns whether `directory` holds the files of a restore that was killed while it copied its backup.
    /// Such a restore can't be continued.
    public static func wasKilledEarly(in directory: String) throws -> Bool {
        try Files.isPresent("\(directory)/\(workName)/copying")
    }

    /// Runs the restore. The call blocks, and leaves no process running. If it fails, the files written so
    /// far are kept, and the next call continues from there.
    ///
    /// - Parameters:
    ///   - name: A description of the backup and the target. `unfinished` returns it if this restore fails.
    ///   - isWanted: Polled ten times a second. The restore is cancelled, and throws, when it returns false.
    public func run(
        as name: String, isWanted: () -> Bool, onProgress: @escaping (RestoreProgress) -> Void
    ) throws -> Outcome {
        if Self.unfinished(in: instance.dataDirectory) == nil {
            try Files.makeDirectory(workDirectory)
            try Files.replaceDurably(workDirectory + "/copying", Array(name.utf8))
            try copyBackup(isWanted, onProgress)
            if purpose != .cluster { try RestoredCopy(instance).dropAgentSettings() }
            try Files.move(workDirectory + "/copying", to: workDirectory + "/copied")
            try Files.syncDirectory(workDirectory)
        }
        let settings = RestoredSettingsAdjuster(instance: instance)
        // The notes are collected in a file, so that settings which an earlier, failed run changed are
        // reported too.
        let (notes, changes) = (workDirectory + "/notes", try settings.fit())
        _ = try Files.append(notes, Array(changes.map { $0 + "\n" }.joined().utf8))
        var outcome = Outcome(notes: try Files.readText(notes).split(separator: "\n").map(String.init))
        if Files.exists(replayedMarker) { return outcome }
        var replay = RestoreReplay(self)
        try replay.run(&outcome, isWanted, onProgress)
        outcome.notes += try settings.makeRoomForPrepared(limit: replay.preparedLimit)
        if let warning = replay.earlyStop(after: outcome.lastCommit, isWanted) {
            outcome.notes.append("warning: " + warning)
            _ = try Files.append(notes, Array("warning: \(warning)\n".utf8))
        }
        try Files.replaceDurably(replayedMarker, [])
        return outcome
    }

    /// Gives a new cluster the latest access rules (pg_hba.conf and pg_ident.conf) of the original cluster.
    /// The rules in the repository's `note` may be newer than those in the backup.
    public func keepRules(of note: RepositoryMetadata) throws {
        try DataDirectoryCopySettings(copy: instance).replaceRules(by: note.access)
    }

    /// Removes the temporary files of a restore that has succeeded.
    public static func finish(in directory: String) throws {
        try Files.removeTree("\(directory)/\(workName)")
    }

    /// Runs `pgbackrest restore` to copy the backup's files into the target directory.
    ///
    /// pgBackRest refuses to put a tablespace inside the data directory that it writes. So it restores into a
    /// subdirectory, whose contents are then moved up. All symbolic links other than tablespaces, such as
    /// `pg_wal`, are restored as plain directories and files.
    private func copyBackup(_ isWanted: () -> Bool, _ onProgress: @escaping (RestoreProgress) -> Void) throws
    {
        let lower = workDirectory + "/data"
        var arguments = [
            "restore", "--set=\(plan.backup)", "--pg1-path=\(lower)", "--type=none",
            "--log-level-console=detail",
        ]
        if plan.hasErrors { arguments += try tool.optionsToAcceptDamage() }
        if purpose == .test { arguments.append("--process-max=1") }
        if purpose != .cluster { arguments.append("--tablespace-map-all=\(instance.data("tablespaces"))") }
        let total = plan.bytes
        onProgress(RestoreProgress(phase: .copying, bytes: 0, totalBytes: total))
        do {
            try tool.run(arguments, within: nil, isWanted: isWanted) { line in
                guard let share = PgBackRest.restoreProgressFraction(in: line) else { return }
                let bytes = UInt64(Double(total) * share)
                onProgress(RestoreProgress(phase: .copying, bytes: bytes, totalBytes: total))
            }
        } catch {
            throw BackupError("backup \(plan.backup) can't be restored: \(error)", status: error.status)
        }
        for name in try Files.list(lower) where !["lost+found", Self.workName].contains(name) {
            try Files.move("\(lower)/\(name)", to: instance.data(name))
        }
        try Files.syncDirectory(instance.dataDirectory)
    }

    /// Removes everything that a restore wrote into `directory`, whether the restore succeeded or not. The
    /// directory itself is kept.
    public static func empty(_ directory: String) throws {
        guard Files.isDirectory(directory) else { return }
        try RestoreTablespaces.unlock(in: directory)
        for name in try Files.list(directory) where name != "lost+found" {
            try Files.removeTree("\(directory)/\(name)")
        }
    }
}

extension Restore {
    /// Returns `path` as an absolute path with all symbolic links resolved. The last components of the path
    /// do not need to exist.
    public static func resolved(_ path: String) -> String {
        if let real = realpath(path, nil) {
            defer { free(real) }
            return String(cString: real)
        }
        let parts = path.split(separator: "/")
        guard let last = parts.last, parts != ["."] else { return path }
        let parent = resolved((path.hasPrefix("/") ? "/" : "./") + parts.dropLast().joined(separator: "/"))
        if last == "." || last == ".." { return last == "." ? parent : Files.directory(of: parent) }
        return (parent == "/" ? "" : parent) + "/" + last
    }
}

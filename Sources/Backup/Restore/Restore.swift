internal import Glibc
internal import Migration
internal import Platform
public import Postgres

/// How far a restore has got.
public struct RestoreProgress: Hashable, Codable, Sendable {
    public enum Phase: String, Codable, Sendable {
        case copying = "copying"
        case replaying = "replaying"
    }

    public var phase: Phase
    public var bytes: UInt64
    /// An estimate while WAL is replayed to a time.
    public var totalBytes: UInt64

    private enum CodingKeys: String, CodingKey {
        case phase
        case bytes
        case totalBytes = "total_bytes"
    }
}

/// Restores a backup into an empty directory, and replays WAL until the plan's goal is reached
/// (docs/internals/backup.md). It leaves the data directory of a primary that was shut down cleanly.
public struct Restore {
    public enum Purpose: Sendable {
        /// A plain Postgres on a machine that may be a member's.
        case copy
        /// Data that is thrown away afterwards.
        case test
        /// The data of a new cluster. Its tablespaces lie where the old cluster's did.
        case cluster
    }

    let tool: PgBackRest
    let plan: RestorePlan
    let purpose: Purpose
    /// The restored directory, with the programs that run on it.
    let instance: PostgresInstance

    /// - Parameter directory: an absolute path without links.
    public init(_ plan: RestorePlan, from tool: PgBackRest, into directory: String, for purpose: Purpose) {
        var instance = tool.instance
        (instance.dataDirectory, instance.walDirectory) = (directory, nil)
        (self.plan, self.tool, self.purpose, self.instance) = (plan, tool, purpose, instance)
    }

    /// What a restore has found out, for the operator.
    public struct Outcome {
        /// The time of the last transaction that was replayed, if there was one.
        public var lastCommit: RestoreTime?
        public var notes: [String] = []
    }

    private static let workName = "matriarch.restoring"

    /// Holds what is needed only until the restored Postgres is in use.
    var workDirectory: String { instance.data(Self.workName) }
    public var logFile: String { workDirectory + "/replay.log" }
    private var replayedMarker: String { workDirectory + "/replayed" }

    /// Which restore has copied its backup into the directory and then failed; nil for any other directory.
    public static func unfinished(in directory: String) -> String? {
        try? Files.readText("\(directory)/\(workName)/copied")
    }

    /// Blocks, and leaves no process behind. What it wrote stays when it fails, and the next run goes on from
    /// there.
    ///
    /// - Parameters:
    ///   - name: says which backup and which target this is, for `unfinished`.
    ///   - isWanted: asked ten times a second; the restore fails when it says no.
    public func run(
        as name: String, isWanted: () -> Bool, onProgress: @escaping (RestoreProgress) -> Void
    ) throws -> Outcome {
        if Self.unfinished(in: instance.dataDirectory) == nil {
            try Files.makeDirectory(workDirectory)
            try copyBackup(isWanted, onProgress)
            if purpose != .cluster { try RestoredCopy(instance).dropAgentSettings() }
            try Files.replaceDurably(workDirectory + "/copied", Array(name.utf8))
        }
        let settings = RestoredSettings(instance: instance)
        // What an earlier run has changed in the settings is told too.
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

    /// Gives a new cluster the rules that its origin last had, which may be newer than the backup.
    public func keepRules(of note: RepositoryNote) throws {
        try CopySettings(copy: instance).replaceRules(by: note.access)
    }

    /// Removes the work files of a restore that has succeeded.
    public static func finish(in directory: String) throws {
        try Files.removeTree("\(directory)/\(workName)")
    }

    /// pgBackRest puts no tablespace inside the data directory that it writes, so that one begins a level
    /// lower. It makes plain directories and files of all other links, such as `pg_wal`.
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
                guard let share = PgBackRest.restoredShare(in: line) else { return }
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

    /// Removes what a restore wrote, however it ended. The directory itself stays.
    public static func empty(_ directory: String) throws {
        guard Files.isDirectory(directory) else { return }
        try RestoreTablespaces.unlock(in: directory)
        for name in try Files.list(directory) where name != "lost+found" {
            try Files.removeTree("\(directory)/\(name)")
        }
    }
}

extension Restore {
    /// The absolute path without links. Its last parts need not exist.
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

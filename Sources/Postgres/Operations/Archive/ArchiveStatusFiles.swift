internal import Glibc
internal import Platform

/// Reads and changes the `.ready` and `.done` files (*marks*) in `pg_wal/archive_status`, which tell
/// Postgres' archiver which WAL files to archive.
///
/// A standby marks all WAL that it receives as `.done` without archiving it. So a `.done` mark proves that a
/// file is archived only if the file belongs to the primary's own timeline.
struct ArchiveStatusFiles {
    private let path: String

    init(_ wal: WALDirectory) { path = wal.path + "/archive_status" }

    /// Returns the names of the WAL files that are marked `.ready`, in the order in which the archiver
    /// processes them: history files first.
    func ready() throws -> [String] {
        let names = try Files.list(path).filter { $0.hasSuffix(".ready") }.map { String($0.dropLast(6)) }
            .sorted()
        return names.filter { $0.hasSuffix(".history") } + names.filter { !$0.hasSuffix(".history") }
    }

    func isReady(_ name: String) -> Bool { Files.exists("\(path)/\(name).ready") }
    func isDone(_ name: String) -> Bool { Files.exists("\(path)/\(name).done") }

    /// Returns the number of seconds since the WAL file `name` was marked `.ready`; nil if it has no such
    /// mark.
    func secondsWaited(_ name: String) -> Int64? {
        Files.stamp("\(path)/\(name).ready").map {
            max(0, WallClock.now().seconds - Int64($0.changed / 1_000_000_000))
        }
    }

    /// Renames the file's `.ready` mark to `.done`. It does nothing if the `.ready` mark is gone, as when the
    /// archiver has just archived the file.
    func markDone(_ name: String) throws { _ = try move("\(name).ready", to: "\(name).done") }

    func addDone(_ name: String) throws { _ = try Files.append("\(path)/\(name).done", []) }

    func markReady(_ name: String) throws {
        if try move("\(name).done", to: "\(name).ready") || isReady(name) { return }
        _ = try Files.append("\(path)/\(name).ready", [])
    }

    /// Renames a file in `archive_status`.
    ///
    /// - Returns: False if the file `mark` does not exist.
    private func move(_ mark: String, to other: String) throws(SystemError) -> Bool {
        if rename("\(path)/\(mark)", "\(path)/\(other)") == 0 { return true }
        guard errno == ENOENT else {
            throw SystemError(call: "rename", code: errno, detail: "\(path)/\(mark)")
        }
        return false
    }
}

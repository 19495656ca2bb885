internal import Glibc
internal import Platform

/// The files in `pg_wal/archive_status`, by which Postgres' archiver knows what to do.
///
/// A standby marks all that it receives as done. So only on a primary's own timeline does that mark prove
/// anything.
struct ArchiveMarks {
    private let path: String

    init(_ wal: WALDirectory) { path = wal.path + "/archive_status" }

    /// The names that wait for the archiver, in its order: history files first.
    func ready() throws -> [String] {
        let names = try Files.list(path).filter { $0.hasSuffix(".ready") }.map { String($0.dropLast(6)) }
            .sorted()
        return names.filter { $0.hasSuffix(".history") } + names.filter { !$0.hasSuffix(".history") }
    }

    func isReady(_ name: String) -> Bool { Files.exists("\(path)/\(name).ready") }
    func isDone(_ name: String) -> Bool { Files.exists("\(path)/\(name).done") }

    /// For how long the file has had its `.ready` mark; nil without one.
    func secondsWaited(_ name: String) -> Int64? {
        Files.stamp("\(path)/\(name).ready").map {
            max(0, WallClock.now().seconds - Int64($0.changed / 1_000_000_000))
        }
    }

    /// Does nothing where the archiver was quicker.
    func markDone(_ name: String) throws { _ = try move("\(name).ready", to: "\(name).done") }

    func addDone(_ name: String) throws { _ = try Files.append("\(path)/\(name).done", []) }

    func markReady(_ name: String) throws {
        if try move("\(name).done", to: "\(name).ready") || isReady(name) { return }
        _ = try Files.append("\(path)/\(name).ready", [])
    }

    /// - Returns: false when there is no such mark.
    private func move(_ mark: String, to other: String) throws(SystemError) -> Bool {
        if rename("\(path)/\(mark)", "\(path)/\(other)") == 0 { return true }
        guard errno == ENOENT else {
            throw SystemError(call: "rename", code: errno, detail: "\(path)/\(mark)")
        }
        return false
    }
}

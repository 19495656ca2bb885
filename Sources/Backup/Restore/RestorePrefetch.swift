internal import Glibc
internal import Platform
internal import Supervision

/// Makes pgBackRest fetch the next WAL segments in the background while Postgres replays WAL during a
/// restore.
struct RestorePrefetch {
    let restore: Restore

    /// The size of the prefetch queue, in bytes. A restore that replays less WAL than this does not prefetch,
    /// because starting the extra processes would not pay off.
    private static let queueBytes: UInt64 = 256 << 20

    private var spool: String { restore.workDirectory + "/spool" }

    /// The options for `pgbackrest archive-get` that turn on prefetching; empty if prefetching is not used. A
    /// restore test never prefetches, because it shares the machine with a member's Postgres and is not
    /// urgent.
    var options: [String] {
        guard restore.purpose != .test, restore.plan.start.behind(restore.plan.end) > Self.queueBytes else {
            return []
        }
        return [
            "--archive-async", "--spool-path=\(spool)", "--lock-path=\(spool)", "--process-max=4",
            "--archive-get-queue-max=\(Self.queueBytes)",
        ]
    }

    /// Kills pgBackRest's prefetch processes, which keep running after Postgres has exited, and removes their
    /// spool directory.
    func end() throws {
        guard Files.exists(spool) else { return }
        var found: [ProcessHandle]
        repeat {
            found = try Files.list("/proc").compactMap { Int32($0) }
                .filter { ProcessTable.arguments($0)?.contains("--spool-path=\(spool)") == true }
                .compactMap(ProcessTable.entry).compactMap { try ProcessHandle($0) }
            for process in found { try process.signal(SIGKILL) }
        } while !found.isEmpty && found.allSatisfy { $0.waitUntilGone(until: .after(.seconds(5))) }
        try Files.removeTree(spool)
    }
}

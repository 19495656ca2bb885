internal import Glibc
internal import Platform
internal import Supervision

/// Has pgBackRest fetch the next WAL segments while Postgres replays.
struct RestorePrefetch {
    let restore: Restore

    /// Less WAL is not worth the processes.
    private static let queueBytes: UInt64 = 256 << 20

    private var spool: String { restore.workDirectory + "/spool" }

    /// For `archive-get`. A restore test runs beside a member's own Postgres, and takes its time.
    var options: [String] {
        guard restore.purpose != .test, restore.plan.start.behind(restore.plan.end) > Self.queueBytes else {
            return []
        }
        return [
            "--archive-async", "--spool-path=\(spool)", "--lock-path=\(spool)", "--process-max=4",
            "--archive-get-queue-max=\(Self.queueBytes)",
        ]
    }

    /// The processes outlive Postgres.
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

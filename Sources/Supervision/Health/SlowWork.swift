import Consensus

/// Work that grows with the data has no timeout (docs/internals/replay.md: Waiting for slow work).
extension Node {
    /// The checkpoint before a base backup and the fsync after it show no progress, and may take this long.
    private static let standstill = Duration.seconds(600)

    /// The running orders of that kind.
    private var slowJobs: [Job] {
        if jobs.foreground == nil, jobs.upgrade == nil { return [] }
        return [jobs.foreground, jobs.upgrade].compactMap { $0 }.filter { job in
            switch job.order {
            case .clone, .rewind, .fetchWAL, .upgrade, .stop(_, _, _, _, isPatient: true): !job.isWaiting
            default: false
            }
        }
    }

    private func standsStill(_ job: Job) -> Bool { now - (job.progressedAt ?? job.since) >= Node.standstill }

    /// Whether slow work that will end goes on here, so that a command which waits for it has no timeout.
    var isProgressing: Bool {
        isWorkingOffBacklog || switchover.run?.isClosed == false || sessionMove?.isPreparing == true
            || requests.restart?.phase == .checkpointing && jobs.checkpoint != nil
            || slowJobs.contains {
                !standsStill($0) && ($0.progress != nil || jobs.failure(of: $0.order.kind) == nil)
            }
    }

    func stalledWork() -> String? {
        slowJobs.first { standsStill($0) }.map { job in
            "this member is \(job.order.kind.activity), but has made no progress for "
                + "\(Node.standstill.roughly)"
                + (job.progress.map { ": \($0)" } ?? "")
        }
    }
}

import Consensus

/// Watches the progress of operations whose duration grows with the amount of data, such as a clone or a
/// rewind. These operations have no timeout (docs/internals/replay.md: Waiting for slow work).
extension Node {
    /// How long an operation may report no progress before it counts as stalled. The checkpoint before a base
    /// backup and the fsync after it report no progress, and may take this long.
    private static let standstill = Duration.seconds(600)

    /// The running jobs whose duration grows with the amount of data: clones, rewinds, WAL fetches, upgrade
    /// steps and shutdowns without a time limit. Jobs that are merely waiting are left out.
    private var slowJobs: [PostgresJob] {
        if jobs.foreground == nil, jobs[.upgrade] == nil { return [] }
        return [jobs.foreground, jobs[.upgrade]].compactMap { $0 }.filter { job in
            switch job.order {
            case .clone, .rewind, .fetchWAL, .upgrade, .stop(_, _, _, _, isPatient: true): !job.isWaiting
            default: false
            }
        }
    }

    private func isJobStalled(_ job: PostgresJob) -> Bool {
        now - (job.progressedAt ?? job.since) >= Node.standstill
    }

    /// Whether this member is busy with a long operation that is expected to finish. A command that waits for
    /// the member does not time out while this is true.
    var isProgressing: Bool {
        isWorkingOffBacklog || switchover.run?.isClosed == false || sessionMove?.isPreparing == true
            || requests.restart?.phase == .checkpointing && jobs.checkpoint != nil
            || slowJobs.contains {
                !isJobStalled($0) && ($0.progress != nil || jobs.failure(of: $0.order.kind) == nil)
            }
    }

    func stalledWork() -> String? {
        slowJobs.first { isJobStalled($0) }.map { job in
            "this member is \(job.order.kind.activity), but has made no progress for "
                + "\(Node.standstill.roughly)"
                + (job.progress.map { ": \($0)" } ?? "")
        }
    }
}

internal import Platform
internal import Supervision

/// Fetches the primary's complete WAL segments in the background while pg_rewind copies the data. A failure
/// here is only logged, because the rewind fetches any missing segment after pg_rewind has finished.
struct WALPrefetch: Sendable {
    let instance: PostgresInstance
    let plan: RewindPlan
    let segmentBytes: UInt64
    let renewal: RenewableCredentials

    /// The disk space, in bytes, that prefetching leaves free. The diverged WAL is still on the disk at this
    /// time, and pg_rewind must not run out of space.
    private static let spareBytes: UInt64 = 1 << 30
    private static let pollInterval = Duration.milliseconds(50)

    /// Runs `body`, and fetches segments on another thread until `body` returns.
    func during(_ body: () throws -> Void) throws {
        let stop = Cancellation()
        var thread: Thread?
        do {
            thread = try Thread.start(name: "wal-prefetch") {
                do { try run(until: stop) } catch { if !stop.isCancelled { Self.log(error) } }
            }
        } catch { Self.log(error) }
        defer {
            stop.cancel()
            thread?.join()
        }
        try body()
    }

    private static func log(_ error: any Error) {
        Log.info(
            "this member may take longer to catch up after the rewind, because the primary's new WAL "
                + "could not be fetched in advance. It is fetched afterwards", [("error", "\(error)")])
    }

    private func run(until stop: Cancellation) throws {
        let kept = RewindTarget(instance: instance).keptWAL
        let fetcher = WALFetcher(
            instance: instance, wal: kept, sources: [plan.source], systemIdentifier: plan.systemIdentifier,
            segmentBytes: segmentBytes, cancellation: stop, renewal: renewal)
        var number = plan.divergence.fork.lsn.bytes / segmentBytes
        while !stop.isCancelled, try Files.freeBytes(at: kept.path) > Self.spareBytes {
            guard number < (try fetcher.position(of: plan.source)).bytes / segmentBytes else {
                Deadline.pause(Self.pollInterval)
                continue
            }
            let start = LSN(number * segmentBytes)
            try fetcher.fetch(
                [WALNames.segment(start, timeline: plan.source.timeline, segmentBytes: segmentBytes)])
            number += 1
        }
    }
}

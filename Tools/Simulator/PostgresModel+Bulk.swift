import Consensus
import Supervision

/// What takes long on a large, busy database.
public struct Bulk: Hashable, Sendable {
    /// Bytes of WAL that a standby replays in a second.
    public var replayRate: Double = 1e6
    /// The replay from the last checkpoint: in crash recovery, and at each start of a standby.
    public var redoTime = Duration.zero
    /// A checkpoint of all shared buffers.
    public var checkpointTime = Duration.zero
    /// The seconds that a checkpoint needs for what clients change in one. From 1 on it never gets shorter.
    public var dirtying = 0.4
    /// What a clone takes beyond that of an empty database.
    public var cloneTime = Duration.zero
    /// How many bytes of WAL a server keeps for a standby that does not stream; nil for all.
    public var retention: UInt64?

    public init() {}
}

extension PostgresModel {
    /// How long replay goes on if no more WAL comes.
    var replayLeft: Duration {
        guard bulk != nil, let end = server?.replayEnd, end > world.now else { return .zero }
        return end - world.now
    }

    /// Where the WAL begins that this server can still send.
    var oldestWAL: LSN? {
        bulk?.retention.map { LSN(position.lsn.bytes - min($0, position.lsn.bytes)) }
    }

    func queueForReplay(bytes: UInt64) {
        guard let bulk else { return }
        let end = world.now + replayLeft + Duration.seconds(1).scaled(by: Double(bytes) / bulk.replayRate)
        server?.replayEnd = end
    }

    func onceReplayed(_ action: @escaping () -> Void) {
        guard replayLeft > .zero else { return action() }
        world.schedule.add(after: min(replayLeft, .seconds(1)), for: postmaster) { [self] in
            onceReplayed(action)
        }
    }

    /// - Returns: how long it takes, beyond what it does on an empty database.
    func beginCheckpoint() -> Duration {
        guard let bulk else { return .zero }
        let dirty = server?.checkpointBegan.map { (world.now - $0).scaled(by: bulk.dirtying) }
        server?.checkpointBegan = world.now
        return min(bulk.checkpointTime, dirty ?? bulk.checkpointTime)
    }

    /// Takes from a standby's report what Postgres knows only after replay.
    func describeReplay(_ report: inout PostgresReport) {
        guard let bulk, let server, let log = directory?.log, report.state == .standby, replayLeft > .zero
        else { return }
        let whole = world.wal.position(of: world.wal.whole(log))
        let backlog = UInt64(replayLeft / .seconds(1) * bulk.replayRate)
        let replayed = LSN(whole.lsn.bytes - min(backlog, whole.lsn.bytes))
        (report.replayed, report.hasBacklog) = (replayed, server.receiver == nil)
        (report.hasReplayedAll, report.begunRecordEnd) = (false, nil)
        guard !server.hasReceived else { return }
        (report.position, report.finalWALPosition) = (
            world.wal.position(of: world.wal.prefix(of: log, upTo: replayed)), nil
        )
        guard report.gate == .closed else { return }
        // Old bytes in a recycled page now and then look like a record.
        let excess: UInt64 = whole.lsn.bytes.isMultiple(of: 16) && world.options.faultInterval != nil ? 64 : 0
        report.endInFiles = WALPosition(timeline: whole.timeline, lsn: LSN(whole.lsn.bytes + excess))
    }
}

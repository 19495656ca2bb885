import Consensus
import Supervision

/// WAL that a server holds but can't replay, timelines that it aims at, and WAL that was reset.
/// `ConformanceTests` compares these with real Postgres.
extension PostgresModel {
    /// Whether Postgres asks for no more WAL that it could use, because it believes that it has the damaged
    /// record.
    var isStuckAtDamage: Bool {
        guard let server, let directory, let held = directory.unreplayable, held.end > directory.log.end
        else { return false }
        return server.hasReceived && world.now >= server.damageHiddenUntil
    }

    /// The record after `end` goes bad on the disk. A running standby comes to it after `delay`.
    func damageWAL(after end: LSN, foundAfter delay: Duration) {
        guard let log = directory?.log, directory?.unreplayable == nil else { return }
        directory?.log = world.wal.whole(world.wal.prefix(of: log, upTo: end))
        directory?.unreplayable = log
        server?.damageHiddenUntil = world.now + delay
        world.note(machine, "the WAL after \(position) is damaged")
        world.schedule.add(after: delay, for: postmaster) { [self] in noticeFlaw() }
    }

    /// Postgres ends its stream at a record that it can't read. It panics if the segment of the fork is
    /// missing.
    func noticeFlaw() {
        guard isStuckAtDamage else { return }
        server?.hasGap == true ? kill() : endReceiver()
    }

    /// pg_resetwal starts the WAL over in a later segment of the same timeline.
    func resetWAL(at start: LSN) {
        guard let log = directory?.log else { return }
        directory?.log = world.wal.create(timeline: world.wal.timeline(of: log), at: start)
        directory?.origin = start
        directory?.stoppedCleanly = true
        append(WriteAheadLog.checkpointBytes, write: nil)
        world.note(machine, "pg_resetwal moves the WAL to \(position)")
    }

    /// The standby gets the history file of the timeline of `theirs`. Postgres then aims at that timeline,
    /// unless it has replayed past the fork or aims at a sibling.
    func fetchHistory(of theirs: Log) {
        guard let mine = directory?.log, world.wal.timeline(of: theirs) > position.timeline else { return }
        let start = Log(branch: theirs.branch, end: world.wal.branches[theirs.branch].start)
        if directory?.histories.contains(start) == false { directory?.histories.append(start) }
        if world.wal.contains(server?.aim ?? world.wal.whole(mine), in: start) { server?.aim = start }
    }

    /// Forgets the history files of the timelines that replay has reached.
    func passHistories() {
        let ahead = directory?.histories.filter { world.wal.timeline(of: $0) > position.timeline }
        directory?.histories = ahead ?? []
        if let aim = server?.aim, position.timeline >= world.wal.timeline(of: aim) { server?.aim = nil }
    }

    /// What a start makes of the files. `history` has the timelines whose history files stay.
    func rereadFiles(knowing history: [Timeline]?) {
        let kept = directory?.histories.filter { history?.contains(world.wal.timeline(of: $0)) != false }
        directory?.histories = kept ?? []
        guard let held = directory?.unreplayable, let log = directory?.log else { return }
        // Damage in a partial record leaves no trace, and does no harm.
        if world.wal.whole(held).end <= log.end { directory?.unreplayable = nil }
    }

    /// A restarted standby fetches the damaged record again. Replay then goes on through the rest of its own
    /// files.
    private func refetchDamagedWAL(from theirs: Log) {
        guard server?.hasReceived == false, let held = directory?.unreplayable, let mine = directory?.log,
            world.wal.contains(world.wal.whole(mine), in: theirs)
        else { return }
        directory?.unreplayable = nil
        let damaged = world.wal.prefix(of: held, upTo: LSN(mine.end.bytes + 1))
        guard world.wal.contains(damaged, in: theirs) else { return }
        directory?.log = held
        server?.hasReceived = true
    }

    /// Prepares the local WAL for a stream from a server that has `theirs`.
    ///
    /// - Returns: why no WAL comes, or nil if some does.
    func prepareStream(from theirs: Log) -> String? {
        if isStuckAtDamage { return "replay is stuck at a damaged record" }
        fetchHistory(of: theirs)
        refetchDamagedWAL(from: theirs)
        guard let mine = directory?.log else { return nil }
        if let aim = server?.aim, !world.wal.contains(aim, in: theirs) {
            // It still gets the WAL up to the fork of that timeline.
            let shared = world.wal.prefix(of: theirs, upTo: aim.end)
            if world.wal.contains(mine, in: shared), world.wal.contains(shared, in: aim), mine != shared {
                directory?.log = shared
                directory?.unreplayable = nil
                server?.hasReceived = true
            }
            return "the new timeline is not a child of the one that this standby aims at"
        }
        let whole = world.wal.whole(mine)
        let isLater = world.wal.timeline(of: theirs) > world.wal.timeline(of: mine)

        guard isLater, server?.aim != nil, !world.wal.contains(mine, in: theirs) else {
            return world.wal.refusal(of: mine, by: theirs)?.rawValue
        }
        // The WAL ends in a record that the new timeline lacks. Postgres asks for the segment in which the
        // record breaks off. If that is a later one than the fork's, it never gets the WAL between them.
        let asked = world.archive.start(of: world.archive.number(of: mine.end))
        guard asked <= theirs.end else { return WriteAheadLog.Refusal.aheadOfServer.rawValue }
        directory?.log = whole
        guard asked > whole.end else {
            if world.wal.contains(whole, in: theirs) { return nil }
            // It has replayed past the fork, and gets WAL that does not continue its own.
            directory?.unreplayable = theirs
            server?.hasReceived = true
            return "the next record does not follow the last one"
        }
        directory?.unreplayable = world.wal.prefix(of: theirs, upTo: asked)
        server?.damageHiddenUntil = world.now + .seconds(1)
        server?.hasGap = true
        world.schedule.add(after: .seconds(1), for: postmaster) { [self] in noticeFlaw() }
        return nil
    }

    /// Adds to a standby's report what it finds in its files.
    func describeFlaws(_ report: inout PostgresReport) {
        guard let server, let directory, report.state == .standby else { return }
        if report.finalWALPosition != nil {
            report.timelinesAhead = directory.histories.map(world.wal.timeline)
        }
        guard let held = directory.unreplayable, held.end > directory.log.end else { return }
        let end = world.wal.position(of: held)
        if server.hasReceived, replayLeft > .zero || !isStuckAtDamage {
            (report.position, report.hasReplayedAll) = (end, false)
            if report.finalWALPosition != nil { report.finalWALPosition = end }
        } else if replayLeft == .zero, server.hasReceived || report.gate == .closed {
            report.unreplayable = UnreplayableWAL(start: position, end: end, wasReceived: server.hasReceived)
            if report.gate == .open { report.position = end }
        } else if report.endInFiles != nil {
            report.endInFiles = end
        }
    }
}

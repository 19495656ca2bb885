internal import Glibc
internal import Platform
internal import Supervision

/// Makes a running standby stream from an upstream (protocol: Rejoining).
struct Follow {
    let upstream: Upstream

    /// How long to wait for streaming to begin. After that the report shows that it has not.
    private static let streamTimeout = Duration.milliseconds(250)
    /// How long the service file holds a former password, if streaming does not begin sooner.
    private static let formerPasswordTimeout = Duration.seconds(2)
    /// How long to wait for the first segment of a new timeline. A later one is zero-filled like any other.
    private static let segmentTimeout = Duration.milliseconds(500)
    /// The time for Postgres to read the longest partial record, a gigabyte, several times.
    private static let pieceTimeout = Duration.seconds(15)

    func run(in context: OperationContext) throws {
        try cutBegunRecord(in: context)
        let postmaster = try RunningStandby(context: context).standbyPostmaster(
            "following \(upstream.member)")
        let removed = try context.wal.removeHistories { $0 > upstream.timeline }
        if !removed.isEmpty {
            context.note(
                "removed the history files of timelines after \(upstream.timeline) from the local "
                    + "pg_wal, so that this standby follows the upstream server's timeline")
        }
        let before = try? Files.readText(context.gate.serviceFile)
        // Clients of a new primary wait while its standbys make the first segment of its timeline.
        let isSparse =
            try !context.wal.hasSegment(of: upstream.timeline) && SparseSegments.fit(in: context.wal)
        try context.gate.open(to: upstream, isSparse: isSparse)
        let after = try Files.readText(context.gate.serviceFile)
        if let before, Gate.identity(of: before) != Gate.identity(of: after) {
            // Postgres sees no change in its settings: the old stream must be ended for it.
            try postmaster.endWALReceivers()
        }
        try postmaster.signal(SIGHUP)
        let begun = Result { try awaitStream(isSparse: isSparse, in: context) }
        if isSparse {
            try wait(upTo: Self.segmentTimeout, in: context) {
                try context.wal.hasSegment(of: upstream.timeline)
            }
            try context.gate.fillSegments(from: upstream)
            try postmaster.signal(SIGHUP)
        }
        try begun.get()
    }

    /// Waits a moment for the stream. While a rotation spreads, it throws unless the stream runs or the
    /// source accepts the newest password, so that the order is repeated.
    private func awaitStream(isSparse: Bool, in context: OperationContext) throws {
        let streams = { context.statusQuery.look()?.streaming == true }
        var password = upstream.password
        if !upstream.formerPasswords.isEmpty, !streams() {
            do { password = try SourcePassword(instance: context.instance).accepted(by: upstream) } catch {
                guard streams() else { throw error }
            }
        }
        if password == upstream.password {
            return wait(upTo: Self.streamTimeout, in: context, until: streams)
        }
        var former = upstream
        former.password = password
        try context.gate.open(to: former, isSparse: isSparse)
        wait(upTo: Self.formerPasswordTimeout, in: context, until: streams)
        // By the walreceiver's next connection the source may have replayed the newest password.
        try context.gate.open(to: upstream, isSparse: isSparse)
        guard streams() else {
            throw PostgresError(
                .timedOut, "streaming from \(upstream.member)",
                "the upstream server still expects an earlier replication password. The password "
                    + "change may not have reached it yet. The agent will try again")
        }
    }

    private func wait(upTo timeout: Duration, in context: OperationContext, until holds: () throws -> Bool)
        rethrows
    {
        try Deadline.poll(for: timeout, every: .milliseconds(10)) {
            try holds() || context.cancellation.isCancelled
        }
    }

    /// Gives replay a moment to finish while the gate is closed.
    ///
    /// Only the startup process starts a walreceiver. A query that blocks it would keep the new upstream out
    /// for as long as `max_standby_streaming_delay` allows.
    private func awaitReplay(in context: OperationContext) throws -> PostgresReport? {
        var report = context.statusQuery.look()
        var nextSweep = BootClock.now()
        let (brief, long) = (Deadline.after(.seconds(1)), Deadline.after(Self.pieceTimeout))
        let first = report?.replayed
        while report?.gate == .closed, report?.hasReplayedAll != true {
            // A standby with a backlog makes progress, and one that is delayed on purpose reports that.
            let mayReadAPiece = first != nil && report?.replayed == first && report?.unpromotable == nil
            if (mayReadAPiece ? long : brief).isPast { break }
            try context.cancellation.check("waiting for replay")
            try RunningStandby(context: context).clearReplay(report, &nextSweep)
            Deadline.pause(.milliseconds(20))
            report = context.statusQuery.look()
        }
        return report
    }

    /// Whether the upstream's history has the next record. A standby that lags nearly always ends amid one,
    /// and its restart would replay all WAL since the last restartpoint.
    private func goesOn(after end: Position, in context: OperationContext) -> Bool {
        do {
            let session = try upstream.replicationSession(from: context.instance, until: context.deadline)
            let history = try session.timelineHistory(of: upstream.timeline, until: context.deadline)
            return history.branches.contains { $0.timeline == end.timeline && $0.left > end.lsn }
        } catch {
            Log.info("the timeline history of the upstream server can't be read", [("error", "\(error)")])
            return false
        }
    }

    /// Cuts a partial record off the end of the WAL. Postgres keeps what it has read of the record, so it
    /// must be restarted.
    private func cutBegunRecord(in context: OperationContext) throws {
        guard let report = try awaitReplay(in: context), report.state == .standby, report.hasReplayedAll,
            // The report cannot show this for a standby that refuses connections.
            report.begunRecordEnd != nil || ClosedStandby(instance: context.instance).end != nil,
            let settled = report.settled, settled.timeline < upstream.timeline, let whole = report.replayed
        else { return }
        let control = try ControlData.read(context.instance)
        let end = Position(timeline: settled.timeline, lsn: whole)
        guard let begun = BegunRecord(at: end, in: context.wal, segmentBytes: control.segmentBytes) else {
            return
        }
        if goesOn(after: end, in: context) { return }
        context.note(
            "removing the partial record at the end of the WAL (\(end)). This standby did not receive "
                + "the rest, so the record can't be replayed. All complete records are kept"
        )
        try Shutdown(context: context).stop(Shutdown.restartTimeout)
        try begun.cut()
        try Launcher(context: context).startAgain()
    }
}

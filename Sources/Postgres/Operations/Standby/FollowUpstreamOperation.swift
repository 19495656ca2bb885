internal import Glibc
internal import Platform
internal import Supervision

/// Makes a running standby stream WAL from an upstream server (protocol: Rejoining). To do so, it opens the
/// `WALReceiverGate`: it writes the libpq service file without which the walreceiver cannot connect.
struct FollowUpstreamOperation {
    let upstream: Upstream

    /// How long to wait for streaming to begin. A timeout is not an error: the status report after the
    /// operation shows that the standby is not streaming.
    private static let streamTimeout = Duration.milliseconds(250)
    /// The longest time for which the service file holds an earlier replication password. The newest password
    /// is written back sooner if streaming begins.
    private static let formerPasswordTimeout = Duration.seconds(2)
    /// How long to wait, with `wal_init_zero` off, for the first segment of a new timeline. If the segment is
    /// created later, Postgres fills it with zeros as usual.
    private static let segmentTimeout = Duration.milliseconds(500)
    /// How long to wait for replay that may be reading a partial record at the end of the WAL. This is enough
    /// for Postgres to read the longest possible record, one gigabyte, several times.
    private static let partialRecordTimeout = Duration.seconds(15)

    func run(in context: OperationContext) throws {
        try removePartialRecord(in: context)
        let postmaster = try RunningStandby(context: context).standbyPostmaster(
            "following \(upstream.member)")
        context.noteSetAside(try context.wal.setHistoriesAside { $0 > upstream.timeline })
        let before = try Files.readTextIfPresent(context.gate.serviceFile)
        // Clients of a new primary wait while its standbys create the first segment of the new timeline. That
        // segment is created faster as a sparse file, with `wal_init_zero` off.
        let isSparse =
            try !context.wal.hasSegment(of: upstream.timeline) && SparseSegments.fit(in: context.wal)
        try context.gate.open(to: upstream, isSparse: isSparse)
        let after = try Files.readText(context.gate.serviceFile)
        if let before, WALReceiverGate.identity(of: before) != WALReceiverGate.identity(of: after) {
            // The upstream has changed only in the service file, so Postgres sees no change in its settings.
            // The walreceiver must be terminated to make Postgres reconnect.
            try postmaster.endWALReceivers()
        }
        try postmaster.signal(SIGHUP)
        let begun = Result { try awaitStream(isSparse: isSparse, in: context) }
        if isSparse {
            try wait(upTo: Self.segmentTimeout, in: context) {
                try context.wal.hasSegment(of: upstream.timeline)
            }
            try context.gate.restoreWALInitZero(from: upstream)
            try postmaster.signal(SIGHUP)
        }
        try begun.get()
    }

    /// Waits briefly for streaming to begin.
    ///
    /// After the replication password was changed, the upstream may still expect an earlier password, which
    /// is then tried. In that case the method throws unless streaming begins, so that the agent repeats the
    /// operation.
    private func awaitStream(isSparse: Bool, in context: OperationContext) throws {
        let streams = { context.statusQuery.look()?.streaming == true }
        var password = upstream.password
        if !upstream.formerPasswords.isEmpty, !streams() {
            do {
                password = try UpstreamPasswordProbe(instance: context.instance).accepted(by: upstream)
            } catch {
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
        // The newest password is written back, because the upstream may have replayed the password change by
        // the time the walreceiver next connects.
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

    /// Waits briefly for replay to finish while the gate is closed (the standby receives no WAL), and
    /// terminates sessions that block replay. Returns the last status report.
    ///
    /// Only the startup process starts a walreceiver. A query that blocks the startup process would delay the
    /// connection to the new upstream for as long as `max_standby_streaming_delay` allows.
    private func awaitReplay(in context: OperationContext) throws -> PostgresReport? {
        var report = context.statusQuery.look()
        var nextSweep = BootClock.now()
        let (brief, long) = (Deadline.after(.seconds(1)), Deadline.after(Self.partialRecordTimeout))
        let first = report?.replayed
        while report?.gate == .closed, report?.hasReplayedAll != true {
            // The long timeout applies only if replay may be stuck reading a partial record. That is not so
            // if replay makes progress, or if the report shows that replay is delayed on purpose.
            let mayReadAPiece = first != nil && report?.replayed == first && report?.unpromotable == nil
            if (mayReadAPiece ? long : brief).isPast { break }
            try context.cancellation.check("waiting for replay")
            try RunningStandby(context: context).unblockReplay(report, &nextSweep)
            Deadline.pause(.milliseconds(20))
            report = context.statusQuery.look()
        }
        return report
    }

    /// Whether the upstream's history continues the local timeline beyond `end`, so that the upstream can
    /// send the rest of the partial record.
    ///
    /// The WAL of a lagging standby nearly always ends in the middle of a record. This check avoids a
    /// needless restart of such a standby, which would replay all WAL since the last restartpoint.
    private func goesOn(after end: WALPosition, in context: OperationContext) -> Bool {
        do {
            let session = try upstream.replicationSession(from: context.instance, until: context.deadline)
            let history = try session.timelineHistory(of: upstream.timeline, until: context.deadline)
            return history.branches.contains { $0.timeline == end.timeline && $0.left > end.lsn }
        } catch {
            Log.info("the timeline history of the upstream server can't be read", [("error", "\(error)")])
            return false
        }
    }

    /// Removes a partial record from the end of the local WAL if the upstream's newer timeline does not
    /// contain the rest of the record. Postgres keeps the part that it has read in memory, so Postgres is
    /// restarted.
    private func removePartialRecord(in context: OperationContext) throws {
        guard let report = try awaitReplay(in: context), report.state == .standby, report.hasReplayedAll,
            // If the standby refuses connections, the report cannot show whether it has a partial record.
            try report.begunRecordEnd != nil || UnconnectableStandby(instance: context.instance).end != nil,
            let settled = report.finalWALPosition, settled.timeline < upstream.timeline,
            let whole = report.replayed
        else { return }
        let control = try ControlData.read(context.instance)
        let end = WALPosition(timeline: settled.timeline, lsn: whole)
        guard let begun = try PartialWALRecord(at: end, in: context.wal, segmentBytes: control.segmentBytes)
        else {
            return
        }
        if goesOn(after: end, in: context) { return }
        context.note(
            "removing the partial record at the end of the WAL (\(end)). This standby did not receive "
                + "the rest, so the record can't be replayed. All complete records are kept"
        )
        try Shutdown(context: context).stop(Shutdown.restartTimeout)
        try begun.cut()
        try PostmasterLauncher(context: context).startAgain()
    }
}

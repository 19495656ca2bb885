internal import Consensus
internal import Glibc
internal import Platform
internal import Supervision

/// Promotes a standby to the timeline that the cluster has reserved for it (protocol: Promotion). The standby
/// must be frozen, which means that it has stopped receiving WAL.
struct Promote {
    let plan: PromotionPlan

    /// The longest time that a promotion may go without replay progress. A promotion with a long replay
    /// backlog may take longer in total.
    private static let promotionTimeout = Timings.promoteTimeout
    private static let progressInterval = Duration.seconds(1)
    /// The longest time to wait for the startup process to fall asleep again after a reload.
    private static let settleTimeout = Duration.seconds(2)

    /// Returns a status report, and waits briefly if the end of the WAL is not known in it. A standby that
    /// has received nothing since its start shows that end only while its startup process sleeps.
    private func settledReport(in context: OperationContext) -> PostgresReport {
        var report = OperationContext.report(by: context.statusQuery)
        let deadline = Deadline.after(Self.settleTimeout)
        while report.state == .standby, report.finalWALPosition == nil, !deadline.isPast {
            Deadline.pause(.milliseconds(5))
            report = OperationContext.report(by: context.statusQuery)
        }
        return report
    }

    func run(in context: OperationContext) throws -> PostgresOutcome.Result {
        let doing = "promoting to timeline \(plan.timeline)"
        let state = try context.guardEndpoint.state()
        guard state.epoch != nil else {
            throw PostgresError.refused(
                doing,
                "this member must not run a primary yet, because it has no lease (the time-limited "
                    + "permission that a majority of the voters gives to the leader)")
        }
        // `wal_retrieve_retry_interval` is reset to its short value, because a promotion can stall for one
        // such interval while Postgres sleeps between attempts to get WAL.
        if try context.gate.retryQuickly() { try Postmaster.find(context.instance)?.signal(SIGHUP) }
        let report = settledReport(in: context)
        if report.state == .standby, try UnconnectableStandby(instance: context.instance).end != nil,
            !context.acceptsSessions()
        {
            return try promoteBySignal(doing, in: context)
        }
        let session = try context.statusQuery.connected(until: .after(.seconds(5)))
        if report.state == .primary, report.position?.timeline == plan.timeline {
            return try promoted(session, in: context)
        }
        guard report.state == .standby, let end = report.finalWALPosition else {
            throw PostgresError.refused(
                doing,
                "Postgres is not ready for promotion: it must be a standby that has stopped receiving WAL "
                    + "and has found the end of its WAL (current state: \(report.state.rawValue))"
                    + (report.error.map { ": " + $0 } ?? "")
            )
        }
        try context.wal.reserve(plan.timeline, from: end.timeline)
        try checkPlaceholder(session, doing)
        try RunningStandby(context: context).endClientSessions(session)
        SlotPromotion(context: context).settleSlotCopies(session, plan.slots)
        try UnconnectableStandby(instance: context.instance).forget()
        do { try RecycledSegments(wal: context.wal).discard(after: end) } catch {
            Log.warning(
                "the agent could not remove the recycled WAL segments before the promotion; Postgres will "
                    + "remove them itself",
                [("error", "\(error)")])
        }
        _ = try session.query("select pg_promote(false)", until: .after(.seconds(5)))
        try awaitPromotion(session, from: end.lsn, doing, in: context)
        return try promoted(session, in: context)
    }

    /// Promotes a standby that refuses connections. Like `pg_ctl promote`, the method creates the `promote`
    /// file and sends SIGUSR1 to the postmaster.
    private func promoteBySignal(_ doing: String, in context: OperationContext) throws
        -> PostgresOutcome.Result
    {
        let instance = context.instance
        guard let end = try UnconnectableStandby(instance: instance).end else {
            throw PermanentFailure("\(doing): the end of the local WAL is not known")
        }
        try context.wal.reserve(plan.timeline, from: end.timeline)
        guard try Files.readText(context.settings.file).contains(ManagedSettings.placeholderName) else {
            throw PostgresError.refused(
                doing,
                "the promotion was refused, because the first commits might not wait for a standby. "
                    + "To hold commits back during a promotion, the agent sets synchronous_standby_names to "
                    + "the placeholder '\(ManagedSettings.placeholderSyncStandbys)'. That line is missing "
                    + "from \(context.settings.file), a file that the agent generates"
            )
        }
        let postmaster = try RunningStandby(context: context).standbyPostmaster(doing)
        try UnconnectableStandby(instance: instance).forget()
        try Files.replaceDurably(instance.data("promote"), [])
        try postmaster.signal(SIGUSR1)
        let limit = Deadline.after(Self.promotionTimeout)
        while try Files.isPresent(instance.standbySignal) || !context.acceptsSessions() {
            try context.cancellation.check(doing)
            guard postmaster.isRunning, !limit.isPast else {
                throw PostgresError.refused(doing, "Postgres did not become a primary")
            }
            Deadline.pause(.milliseconds(20))
        }
        let session = try context.statusQuery.connected(until: .after(.seconds(5)))
        return try promoted(session, in: context)
    }

    /// Throws unless `synchronous_standby_names` is the placeholder, a name that no standby has. The
    /// placeholder blocks all commits after the promotion, until the agent has set the real synchronous
    /// standbys. Without it, the new primary could acknowledge a commit that no standby has.
    private func checkPlaceholder(_ session: Connection, _ doing: String) throws {
        let syncStandbys = try session.query(
            "select current_setting('synchronous_standby_names')", until: .after(.seconds(5))
        ).value
        guard syncStandbys == ManagedSettings.placeholderSyncStandbys else {
            throw PostgresError.refused(
                doing,
                "the promotion was refused, because the first commits might not wait for a standby. "
                    + "To hold commits back during a promotion, the agent sets synchronous_standby_names to "
                    + "the placeholder '\(ManagedSettings.placeholderSyncStandbys)', but the value in effect "
                    + "is '\(syncStandbys ?? "")'. Remove any setting that overrides the agent's value"
            )
        }
    }

    /// Waits until Postgres has left recovery, and reports the progress of replay. Postgres first replays all
    /// WAL that it has received, because that WAL may contain acknowledged commits.
    private func awaitPromotion(
        _ session: Connection, from end: LSN, _ doing: String, in context: OperationContext
    ) throws {
        var (nextSweep, nextProgress) = (
            Deadline.after(RunningStandby.sessionTimeout), Deadline.after(Self.progressInterval)
        )
        let isPromoted = try ProgressTimeout.run(Self.promotionTimeout, every: .milliseconds(2)) {
            wait -> Bool? in
            let row = try session.query(
                "select pg_is_in_recovery(), pg_last_wal_replay_lsn()", until: wait.deadline
            ).first
            if row?.first == "f" { return true }
            let replayed = row?.last?.flatMap { LSN($0) }
            wait.progress(to: replayed)
            if nextSweep.isPast {
                try RunningStandby(context: context).endClientSessions(session)
                nextSweep = Deadline.after(RunningStandby.sessionTimeout)
            }
            if let replayed, nextProgress.isPast {
                context.tell(.progress("\(replayed.behind(end).byteSize) left to replay"))
                nextProgress = Deadline.after(Self.progressInterval)
            }
            return nil
        }
        if isPromoted == nil { throw PostgresError(.timedOut, doing) }
    }

    /// Returns the result of a completed promotion: the switch to the timeline that the server is on, from
    /// the history file that Postgres wrote.
    private func promoted(_ session: Connection, in context: OperationContext) throws
        -> PostgresOutcome.Result
    {
        SlotPromotion(context: context).settleSlotCopies(session, plan.slots)
        let name = try session.query(
            "select left(pg_walfile_name(pg_current_wal_flush_lsn()), 8)", until: .after(.seconds(5))
        ).value
        guard let timeline = name.flatMap({ Timeline($0, radix: 16) }) else {
            throw PostgresError.refused(
                "promoting", "Postgres did not report its new timeline after the promotion")
        }
        guard let fork = try context.wal.recentForks(leadingTo: timeline)?.last else {
            throw PostgresError.refused(
                "promoting", "the timeline history file \(WALNames.history(timeline)) is missing")
        }
        return .promoted(fork)
    }
}

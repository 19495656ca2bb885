import Consensus

/// Updates the parts of the node when an order starts or finishes. An order (`PostgresOperation`) is an
/// operation that the agent runs on the local Postgres, such as a start, a promotion or a clone.
extension Node {
    mutating func start(_ order: PostgresOperation) {
        switch order {
        case .startStandby(let configuration):
            slots.startingAsStandby()
            postgres.startedStandby(for: configuration.timeline)
        case .startPrimary:
            leadership?.primary.starting()
            slots.becomingPrimary()
            archiving.becomingPrimary()
        case .promote:
            slots.becomingPrimary()
            archiving.becomingPrimary()
        case .clients: sessionMove?.began(at: now)
        case .stop:
            if restOfDrain != nil { switchover.stopBegan(at: now) }
            if hasSlotsToRelease { slots.stoppingToDrop(at: now) }
            if requests.stopOrdered() { leadership?.primary.stoppingForRestart() }
            if view.isHeldForUpgrade { leadership?.primary.stoppingOnPurpose() }
        // While Postgres is being configured, its active configuration is unknown until the order
        // succeeds.
        case .configure: postgres.forgetConfiguration()
        case .tendSlots(let care): beginSlotRound(care)
        case .fetchWAL: rejoin.fetching(atLag: ownReplayLag)
        case .rereadWAL: rejoin.rereading(postgres.report?.unreplayable, under: view.primary, at: now)
        case .initialize, .freeze, .follow, .clone, .rewind, .fetchSlots, .checkpoint, .archive, .makeRoom,
            .upgrade, .surveySource, .compareWAL:
            break
        }
        // A foreground order cancels any running WAL archiving job. That job reads pg_wal, whose contents
        // can change when Postgres is stopped or rewound.
        if order.kind.lane == .foreground, let round = jobs[.archive] { emit(.cancelOrder(round.id)) }
        emit(jobs.start(order, at: now))
        recordStart(of: order)
    }

    mutating func orderFinished(_ id: JobID, _ outcome: PostgresOutcome) {
        if let job = jobs.foreground, job.id == id, job.order.mayShortenWAL { postgres.walMayHaveShrunk() }
        postgresReported(outcome.report)
        let isUnwanted = isArchiveRoundOvertaken(id) || jobs.isCancelledCheckpoint(id)
        let error = isUnwanted ? nil : outcome.result.failure
        let succeeded = outcome.result == .done
        guard let job = jobs.finished(id, error: error, at: now) else { return }
        let level: EventRecord.Level = job.ranBesideStop ? .info : .warning
        if let error { record(.failed, level, "\(job.order.kind.activity) failed on \(me): \(error)") }
        switch job.order {
        case .promote(let plan): concludePromotion(plan, outcome)
        case .follow(let upstream):
            if succeeded {
                // Postgres runs, even if the order that started it was reported as failed.
                jobs.postgresStarted()
                postgres.nowFollows(upstream)
                forgetLostBranches()
                rejoin.forgetComparison()
            } else {
                leadership?.promotion.pullFailed()
            }
        case .freeze: postgres.frozen()
        case .rereadWAL:
            postgres.started(at: now)
            rejoin.rereadEnded(succeeded: succeeded)
        case .startStandby, .startPrimary:
            postgres.started(at: now)
            if succeeded { jobs.postgresStarted() }
            if case .impossible(let reason) = outcome.result {
                job.order.kind == .startPrimary ? postgres.foundDamagedWAL() : noteStray(reason)
            }
        case .configure(let configuration):
            postgres.configured(configuration, outcome)
            if succeeded { readiness.postgresConfigured(at: now) }
            alarms.hurry()
        case .checkpoint(let successor, _): concludeCheckpoint(job, forSuccessor: successor != nil, outcome)
        case .clients(let step):
            if step == .endIdle { leadership?.demotion.ended(.endIdle, at: now) }
            if !isUnwanted { changeSessionMove { $0.finished(step, slots: outcome.freeSlots) } }
        case .clone(let plan): concludeClone(plan, outcome, begun: job.since)
        case .rewind: concludeRewind(outcome, begun: job.since)
        case .compareWAL(let plan): concludeComparison(plan, outcome, begun: job.since)
        case .stop(_, _, _, let flush, _): stopFinished(outcome, after: flush)
        case .tendSlots:
            slots.roundEnded(finding: outcome.slots, begun: job.since, term: raft.term, at: now)
            if outcome.hasLostHold { recordLostHold() }
        case .archive: concludeArchiveRound(outcome)
        case .fetchSlots(let plan): slots.fetchEnded(plan, succeeded: succeeded, at: now)
        case .makeRoom(let plan) where plan.source != nil:
            space.full.answered(fits: outcome.fitsClone == true, at: now)
        case .makeRoom(let plan):
            space.roundEnded(plan, finding: outcome.diskSurvey, begun: job.since, at: now)
        case .upgrade(let plan): concludeUpgradeStep(plan, outcome)
        case .surveySource(let plan): concludeSurvey(plan, outcome, begun: job.since)
        case .initialize, .fetchWAL: break
        }
    }

    private mutating func stopFinished(_ outcome: PostgresOutcome, after flush: FinalFlush?) {
        if flush?.isRequired == true, case .impossible = outcome.result {
            return switchover.finalFlushFailed()
        }
        switchover.drained(in: outcome.drainTime)
        slots.postgresStopped(leaving: outcome.slots, term: raft.term)
        guard outcome.result == .done else {
            if switchover.isRunning {
                record(.stopBounded, .warning, "Postgres did not stop in time and was killed")
            }
            return
        }
        // A stop succeeds only after `matriarch-guard` has confirmed that no Postgres process is left. The
        // result of the stop can arrive before the guard's own report, so Postgres is marked as dead here.
        guard var report = fence.report, report.isPostgresAlive else { return }
        report.isPostgresAlive = false
        guardReported(report)
        postgresReported(outcome.report)
    }

    private mutating func recordStart(of order: PostgresOperation) {
        func announce(_ kind: EventKind) { record(kind, .info, "\(me) is \(order.kind.activity)") }
        switch order {
        case .checkpoint, .configure, .tendSlots, .archive, .makeRoom, .fetchWAL, .surveySource, .clients,
            .compareWAL:
            return
        case .fetchSlots(let plan):
            let what = "the logical slots \(plan.slots.joined(separator: ", ")) of \(plan.source.member)"
            record(
                .fetchSlots, .notice,
                "\(me) is copying \(what). The copies become usable when Postgres on \(me) restarts")
        case .promote(let plan):
            record(.promote, .notice, "promoting \(me) on timeline \(plan.timeline)")
        case .follow(let upstream): record(.follow, .info, "\(me) follows \(upstream.member)")
        case .clone(let plan):
            let other = plan.backup == nil ? "" : " or the backup repository"
            record(.clone, .notice, "\(me) is being cloned from \(plan.source.member)\(other)")
        case .rewind(let plan):
            record(.rewind, .notice, "\(me) is being rewound to \(plan.source.member)'s timeline")
        case .stop:
            guard !switchover.isRunning, let reason = stopWithoutSwitchover else { return announce(.stop) }
            record(
                .stop, .warning,
                "\(me) is stopping Postgres without a switchover. Its agent was told to stop, and could "
                    + "not hand over the primary role first: \(reason)")
        case .initialize: announce(.initialize)
        case .startStandby: announce(.startStandby)
        case .startPrimary: announce(.startPrimary)
        case .freeze: announce(.freeze)
        case .rereadWAL: announce(.startStandby)
        case .upgrade: announce(.upgrade)
        }
    }
}

extension PostgresOperation {
    /// Whether the local WAL may rightly end earlier after this operation than before it.
    fileprivate var mayShortenWAL: Bool {
        switch self {
        case .startStandby(let configuration): !configuration.forksToCut.isEmpty
        case .rereadWAL(_, let forks): !forks.isEmpty
        case .initialize, .follow, .promote, .clone, .rewind, .upgrade: true
        case .startPrimary, .stop, .freeze, .compareWAL, .configure, .tendSlots, .fetchSlots, .fetchWAL,
            .checkpoint,
            .archive, .makeRoom, .surveySource, .clients:
            false
        }
    }
}

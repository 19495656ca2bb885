internal import Platform
internal import Supervision
internal import Synchronization

/// Maps each `PostgresOperation`, which is a request from the agent's decision logic, to the operation that
/// carries it out.
extension OperationContext {
    /// Runs the operation for `order`, and returns its result together with a new status report of Postgres.
    func outcome(of order: PostgresOperation) -> PostgresOutcome {
        var outcome = PostgresOutcome(result: .done, report: PostgresReport(state: .starting, takenAt: .zero))
        do {
            let result = try perform(UpstreamPasswordProbe(instance: instance).settled(in: order), &outcome)
            outcome.result = result
        } catch let error as PermanentFailure {
            outcome.result = .impossible(error.description)
        } catch {
            outcome.result = .failed("\(error)")
            outcome.damagedFiles = (error as? BaseBackup.DamagedSourceError)?.files
        }
        // No status report is taken after these operations succeed. On an idle member the report would cost
        // more than the slot maintenance itself, and `PostgresPoller` polls right afterwards anyway.
        if order.kind == .tendSlots || order.kind == .askPartner, outcome.result == .done { return outcome }
        outcome.report = Self.report(by: statusQuery)
        return outcome
    }

    /// Runs the operation for `order`, and throws if the operation fails.
    ///
    /// - Parameter found: receives the operation's findings, which are kept even if the operation then fails.
    private func perform(_ order: PostgresOperation, _ found: inout PostgresOutcome) throws
        -> PostgresOutcome.Result
    {
        switch order {
        case .initialize(let attempt, let credentials):
            try InitializeDataDirectory(attempt: attempt, credentials: credentials).run(in: self)
        case .startStandby(let configuration): try StartStandby(configuration: configuration).run(in: self)
        case .startPrimary(let configuration): try StartPrimary(configuration: configuration).run(in: self)
        case .stop(var bound, let draining, let dispensable, let successor, let isPatient):
            let began = BootClock.now()
            if draining > .zero { ClientSessionDrain(context: self).drain(within: draining) }
            // With a successor, Postgres may be killed before its shutdown is complete. What a new session
            // commits after the flush would then be lost, so pending logins are awaited before the flush.
            let isCutShort = successor != nil
            if draining > .zero, isCutShort {
                ClientSessionDrain(context: self).awaitLogins(within: draining / 5)
            }
            if draining > .zero || successor != nil {
                bound = max(bound, try ClientSessionDrain(context: self).flush(to: successor))
            }
            found.drainTime = began.elapsed
            found.slots = try SlotPositionSaver(context: self).keepingSlotPositions {
                if draining > .zero, !isCutShort {
                    ClientSessionDrain(context: self).awaitLogins(within: draining / 5)
                }
                try Shutdown(context: self).stop(bound, leavingBehind: dispensable, isPatient: isPatient)
            }
        case .freeze: try FreezeStandbyOperation().run(in: self)
        case .follow(let upstream): try FollowUpstreamOperation(upstream: upstream).run(in: self)
        case .rereadWAL(let last, let forks): try RereadWAL(timeline: last, forksToCut: forks).run(in: self)
        case .compareWAL(let plan):
            found.comparison = try CompareWAL(own: plan.own, context: self).run(
                with: plan.upstream, of: plan.systemIdentifier)
        case .promote(let plan): return try Promote(plan: plan).run(in: self)
        case .clone(let plan):
            try verified.cloneFiles.withLock { _ in try Clone(plan: plan, context: self).run() }
        case .rewind(let plan): try Rewind(plan: plan, context: self).run()
        case .fetchWAL(let plan): try FetchWAL(plan: plan, context: self).run()
        case .configure(let configuration):
            return try ConfigureOperation(configuration: configuration).run(in: self)
        case .tendSlots(let care):
            try MaintainSlots(care: care).run(in: self, found: &found.slots, hasLostHold: &found.hasLostHold)
        case .fetchSlots(let plan): try FetchSlots(plan: plan).run(in: self)
        case .checkpoint(let successor, let warming):
            let preparation = PrepareStop(successor: successor, warming: warming)
            (found.checkpointTime, found.idleSessions) = try preparation.run(in: self)
        case .clients(.count): found.freeSlots = try FreeConnectionCounter.freeSlots(in: self)
        case .clients(.endIdle): try IdleSessions.end(in: self)
        case .clients(.drain(let limit)):
            ClientSessionDrain(context: self, sparing: listenerMark).drain(within: limit)
            _ = try ClientSessionDrain(context: self).flush(to: nil)
        case .archive(let plan): found.archive = try ArchiveMaintenanceRun(plan: plan).run(in: self)
        case .makeRoom(let plan) where plan.source != nil:
            found.fitsClone = try DiskCleanup(plan: plan).fitsClone(in: self)
        case .makeRoom(let plan): try DiskCleanup(plan: plan).run(in: self, survey: &found.diskSurvey)
        case .surveySource(let plan): found.source = try SourceClusterProbe(plan: plan, context: self).run()
        case .upgrade(let plan): try UpgradeStep(plan: plan, context: self).run()
        }
        return .done
    }
}

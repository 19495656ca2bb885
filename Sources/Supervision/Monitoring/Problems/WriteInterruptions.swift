import Consensus

/// Measures each interruption of writes, and records it as the event `downtime` when the first commit after
/// it has completed (docs/internals/problems.md: Downtime).
extension Node {
    /// How late an event may arrive before the agent concludes that it, or its machine, was frozen.
    private static let frozenAfter = Duration.seconds(1)
    /// How long the alarm `failover` waits for the new primary's first commit, so that it can give the whole
    /// downtime.
    private static let firstCommitTime = Duration.seconds(3)

    /// The time at which writes on the local primary stopped completing. It is nil while the agent's test
    /// writes succeed in time.
    var writesStalledAt: Instant? {
        if interruptions.takeover != nil { return interruptions.last }
        guard let passed = health.writes.passed ?? leadership?.primary.openedAt,
            health.writes.hasFailed || now - passed > WriteInterruptionTracker.halfPollInterval * 3
        else { return nil }
        // The writes stopped at some time between the last successful test write and the next one.
        return passed + WriteInterruptionTracker.halfPollInterval
    }

    /// The time since this member last saw writes work, in milliseconds, for its status report. It is nil
    /// while a primary accepts clients, and if this agent has never seen writes work.
    var unwrittenMilliseconds: Int64? {
        openPrimary == nil ? interruptions.last.map { (now - $0).milliseconds } : nil
    }

    // MARK: Observing

    /// Records whether writes currently work, or are blocked on purpose. This is called before the agent
    /// handles each event, because handling the event may make the primary stop accepting writes.
    mutating func noteWrites() {
        if now - nextWake > Node.frozenAfter { interruptions.paused(nextWake..<now) }
        // Waking a suspended primary does not end the interruption. Only a commit does.
        let isServing = wantsWriteProbe && (isOpen || fence.wokeAt == nil)
        if isPrimaryOnRecord, isServing { interruptions.ownWritesWorked(at: writesStalledAt ?? now) }
        if view.refusesWrites || view.upgrade?.phase.holdsClients == true { interruptions.heldOnPurpose() }
    }

    /// Records the result of a test write. A successful one ends the current interruption, if there is one.
    mutating func writeProbed(began: Instant?, error: String?) {
        if began != nil {
            if isOpen { noteCommit(at: now) } else { interruptions.committedBeforeOpening(at: now) }
        }
        health.writes.probed(began: began, error: error)
    }

    private mutating func noteCommit(at instant: Instant) {
        let (failure, outage) = (health.writes.failure, outage(endingAt: instant))
        if let outage {
            let isError = failure != nil && failure != WriteProbeState.timeout
            let what = isError ? "the agent's test writes failed" : "writes were interrupted"
            var event = newEvent(
                .downtime, .notice,
                "\(what) for \(outage.lengthText)" + (outage.reason.map { ": \($0)" } ?? ""))
            (event.outage, event.cause) = (outage, interruptions.takeover?.opening.cause)
            emit(.record(event))
            raiseFailover("after \(outage.lengthText) of downtime")
            raiseDowntime(outage)
        }
        interruptions.committed(ending: outage, in: raft.term, at: now)
    }

    /// Returns the interruption that a commit at `end` has ended, or nil if writes were not interrupted.
    private func outage(endingAt end: Instant) -> Outage? {
        guard let start = writesStalledAt else { return nil }
        let length = (end - start).milliseconds
        if let takeover = interruptions.takeover {
            return Outage(
                milliseconds: length, isLowerBound: takeover.isLowerBound,
                reason: takeover.opening.outage?.reason)
        }
        // If only the agent was frozen, clients may have committed all along. So only the time that the
        // agent has watched can prove an interruption.
        let sinceLastProbe = now - start + WriteInterruptionTracker.halfPollInterval
        guard sinceLastProbe - interruptions.unwatchedTime > WriteProbeState.validity else { return nil }
        return Outage(milliseconds: length, isLowerBound: false, reason: interruptions.account?.reason)
    }

    /// Notes what has stopped the local primary's writes, and raises the alarm `failover` if the first commit
    /// is overdue. This is called after the agent has handled each event.
    mutating func watchInterruption() {
        if let ran = fence.report?.ranUntil, isPrimaryOnRecord { interruptions.primaryRan(until: ran) }
        if let account = interruptions.account, account.reason == nil, let reason = reasonWritesStopped {
            interruptions.ownWritesStopped(because: reason)
        }
        // A restarted agent lets clients use a woken primary even before it records the opening.
        if isOpen, interruptions.takeover?.opening.cause == .returned, let commit = interruptions.earlyCommit,
            commit >= fence.wokeAt ?? now
        {
            noteCommit(at: commit)
        }
        guard let takeover = interruptions.takeover else { return }
        if !isOpen || now - takeover.opening.at >= Node.firstCommitTime {
            raiseFailover("but has not completed a commit yet")
        }
        if !isOpen { interruptions.closed() }
    }

    /// What this agent observes, in the current step, to keep its primary from writing; nil if nothing does.
    private var reasonWritesStopped: String? {
        if fence.isSuspended || fence.report?.ranUntil != nil || decision.rule == Rule.leaseEnding.name {
            if interruptions.unwatchedTime > raft.timings.lease / 2 {
                return "\(me) stalled until its lease had expired (its machine or its agent was frozen)"
            }
            guard postgres.wasPrimary else {
                return "the lease of \(me) expired before its agent started (possible causes: its machine "
                    + "was frozen, its agent failed, or it had no contact with a majority of the voters)"
            }
            return "\(me) lost contact with a majority of the voters, so its lease expired"
        }
        let endings: [EventKind] = [.fenced, .postgresEnded, .abdicated, .released]
        for case .record(let event) in effects where endings.contains(where: event.isOf) { return event.text }
        return stuckWrites == nil ? nil : silentStandbysText
    }

    // MARK: Takeovers

    /// Computes the downtime that preceded `opening`, the event that records that the local primary has begun
    /// to accept clients, and starts to wait for the first commit. There is no downtime before the first
    /// primary of a new cluster, for a primary that accepted writes without interruption, and in a standby
    /// cluster.
    mutating func addOutage(to opening: inout EventRecord) {
        let hasGoneOn = leadership?.primary.isResumed == true && leadership?.primary.diedAt == nil
        let wasSuspended = fence.wokeAt.map { $0 >= leadership?.startedAt ?? now } ?? false
        if opening.cause == .founded || hasGoneOn && !wasSuspended || document?.source != nil {
            return interruptions.opened(nil, after: now)
        }
        let former = opening.former ?? me
        let (last, account) = lastWrite(of: former)
        var length = (now - (last ?? startedAt)).milliseconds
        let phases = Int64(opening.phases.reduce(0) { $0 + $1.milliseconds }.rounded())
        // The event lists the durations of the takeover's phases. If their sum is close to the estimate, the
        // phases began with the failure, and their sum is the more exact value.
        let precision = WriteInterruptionTracker.halfPollInterval
        if last != nil, abs(length - phases) < precision.milliseconds { length = phases }
        // If the phases took clearly longer than the estimate, the old primary's Postgres kept running after
        // its agent was lost. Without that agent the proxies may have held back replies, so clients may have
        // seen a longer downtime.
        let wasUnwatched =
            opening.cause == .leaderLost && account == nil
            && phases - length > (raft.timings.heartbeat + precision).milliseconds
        // With a nearly full disk, `disk_read_only_at` refuses the writes of applications but not the
        // agent's.
        let isLowerBound = last == nil || wasUnwatched || document?.fullDisk != nil
        // After a suspension, commits wait for the next TCP retransmission to the standbys.
        opening.outage = Outage(
            milliseconds: length, isLowerBound: isLowerBound || wasSuspended,
            reason: reason(for: opening, last, account))
        let isPlanned =
            [.switchover, .returned].contains(opening.cause) || requests.restart != nil || wasShutDown(former)
            || isLowerBound && alarms.wasStopped || interruptions.isHeldOnPurpose
        interruptions.opened(
            .init(opening: opening, isLowerBound: isLowerBound, needsAlarm: !isPlanned),
            after: now - .milliseconds(length))
    }

    /// Returns when writes last worked, with the account of the `former` primary if it has given one. Only
    /// that member saw its own commits, so its time is preferred to the other members' estimates.
    private func lastWrite(of former: MemberID) -> (at: Instant?, account: LastWriteAccount?) {
        func time(in heard: ReceivedMemberReport) -> Instant? {
            heard.report.unwrittenMilliseconds.map { heard.at - .milliseconds(min(max(0, $0), 1 << 40)) }
        }
        if former == me, let account = interruptions.account { return (interruptions.last, account) }
        if former != me, let heard = peers.report(of: former), let account = heard.report.lastWrite,
            let last = time(in: heard)
        {
            return (last, account)
        }
        return ((peers.reports.map(time) + [interruptions.last]).compactMap { $0 }.max(), nil)
    }

    /// Returns the observed reason for the interruption before `opening`, or else its possible causes.
    /// Returns nil if the opening's `cause` says all that is known.
    private func reason(for opening: EventRecord, _ last: Instant?, _ account: LastWriteAccount?) -> String? {
        let former = opening.former ?? me
        if opening.cause == .switchover { return nil }
        if wasShutDown(former) { return "\(former) had been shut down" }
        guard let last else {
            return "no reachable agent had seen a working primary since it started (possible cause: the "
                + "whole cluster was down)"
        }
        if requests.restart != nil || interruptions.isHeldOnPurpose { return nil }
        if let reason = account?.reason { return reason }
        // An agent that keeps crashing may have seen none of its primary's commits, and so gives no account.
        let faults = former == me ? [] : peers.report(of: former)?.report.notReady ?? []
        if opening.cause == .givenUp, let fault = faults.first(where: { $0.isOf(.stability) }) {
            return "on \(former), \(fault.reason)"
        }
        guard opening.cause == .leaderLost else { return nil }
        if former == me, startedAt > last {
            return "the agent on \(me) had to start again (possible causes: it crashed, or its machine was "
                + "restarted)"
        }
        // The silence of the former primary says nothing about it if this member was absent too.
        guard former == me || startedAt > last || interruptions.resumedAt ?? last > last else { return nil }
        return "the voters had no contact with \(former) (possible causes: a failure of \(former), of the "
            + "network, or of the other machines)"
    }

    private func wasShutDown(_ member: MemberID) -> Bool {
        let work = plannedWork(of: member)
        return work == .stop || work == .start && isReachable(member)
    }

    /// Raises the alarm `failover`, once, if the local primary has begun to accept clients after an unplanned
    /// outage. Switchovers, restarts and other work that an operator requested raise no alarm.
    ///
    /// - Parameter outcome: The part of the message that says whether and when writes resumed.
    private mutating func raiseFailover(_ outcome: String) {
        guard let takeover = interruptions.takeover, takeover.needsAlarm else { return }
        interruptions.failoverWasRaised()
        let (opening, former) = (takeover.opening, takeover.opening.former ?? me)
        let why =
            switch opening.cause {
            case .leaderLost: "\(former) stopped responding"
            case .postgresEnded: "Postgres on \(me) had exited"
            default: "\(former) stepped down"
            }
        let what = former == me ? "\(me) is the primary again" : "\(me) took over from \(former)"
        var event = newEvent(
            .failover, .alarm,
            "\(what) \(outcome): \(opening.outage?.reason ?? why)" + Problem.remedyMark
                + "find the cause in `matriarch events`, and in `journalctl -u 'matriarch*'` on "
                + "\(former)")
        event.alarm = Problem.Key(kind: event.kind, member: former.name)
        emit(.record(event))
    }

    /// Raises the alarm `downtime` if the same primary continues after its lease expired, and no other alarm
    /// has reported the interruption. That happens when this agent was frozen too.
    private mutating func raiseDowntime(_ outage: Outage) {
        guard let opening = interruptions.takeover?.opening, opening.cause == .returned, fence.wokeAt != nil,
            outage.milliseconds > WriteProbeState.validity.milliseconds, let reason = outage.reason,
            !wasShutDown(me), !alarms.raised.contains(where: { $0.problem.isOf(.writesStuck) })
        else { return }
        var event = newEvent(
            .downtime, .alarm,
            "\(me) is the primary again after \(outage.lengthText) of downtime: \(reason)"
                + Problem.remedyMark
                + "find what stalled the machines or the network")
        event.alarm = Problem.Key(kind: event.kind, member: me.name)
        emit(.record(event))
    }

    /// Returns the part of a message that gives the length of the interruptions that have ended since
    /// `instant`. It is empty if this agent has no record of any.
    func downtimeText(since instant: Instant) -> String {
        let all = interruptions.outages(endedSince: instant)
        guard let longest = all.max(by: { $0.milliseconds < $1.milliseconds }) else { return "" }
        return all.count == 1
            ? ", after \(longest.lengthText) of downtime"
            : ", after \(all.count) interruptions; the longest caused \(longest.lengthText) of downtime"
    }
}

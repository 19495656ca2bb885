public import Consensus

/// Builds the list of current problems, and records an event whenever an alarm begins or ends
/// (docs/internals/problems.md).
extension Node {
    /// How long a member may stay shut down for maintenance before the warning about its absence becomes an
    /// alarm.
    private static let maintenanceTime = Duration.seconds(3600)
    /// The time within which a restarted agent or a new primary detects a persisting fault again. Until this
    /// time has passed, not finding the fault does not prove that it is gone.
    static let settlingTime = Duration.seconds(20)
    /// How long commits must work before the alarm `writes-stuck` is cleared. With this delay, repeated
    /// stalls raise one alarm instead of many.
    static let calmTime = Duration.seconds(20)
    /// How long the alarm for a failed readiness check is delayed if a restart of Postgres would fix the
    /// failure.
    private static let repairTime = Duration.seconds(45)
    /// The time within which a normal shutdown of the agent completes. A stopping agent neither raises nor
    /// clears alarms during this time, because the change might not reach the other members before the agent
    /// exits.
    static let stoppingTime = Duration.seconds(10)
    /// The maximum number of problems in a member's status report. The number is limited because every
    /// heartbeat carries these problems.
    private static let reportLimit = 8

    public var alarmRevision: Int { alarms.revision }
    public var alarmMemory: PersistedAlarms { alarms.memory(isStopping: isStopping, at: now) }

    /// Restores the alarm state that the previous agent process saved. This must be called before the node
    /// handles its first event.
    public mutating func inherit(_ memory: PersistedAlarms) { alarms.inherit(memory, at: now) }

    /// Records a problem that the daemon has detected on this member, and keeps it until `end`. Passing nil
    /// as `problem` clears the earlier problem of that `kind`.
    public mutating func observe(_ kind: ProblemKind, _ problem: Problem?, until end: Instant) {
        var problem = problem
        problem?.member = me.name
        if let cause = problem?.cause { problem?.cause = "\(me): \(cause)" }
        alarms.observe(kind, problem, until: end)
    }

    // MARK: the list

    /// Returns the problems that are detected now, plus the active alarms that are not known to have ended,
    /// grouped by cause.
    func problems(in status: StatusReport) -> [Problem] {
        let found = found(in: status).map(dated)
        let held = alarms.raised.filter { raised in
            isInCluster && !found.contains { $0.key == raised.problem.key }
                && !status.showsRecovery(raised.problem)
        }
        return (found + held.map { $0.problem.aged(from: $0.since, to: now) }).folded()
    }

    private func found(in status: StatusReport) -> [Problem] {
        guard isInCluster else { return (status.members.isEmpty ? status.survey : []) + alarms.reported }
        return status.survey.map(inContext)
    }

    /// Adjusts the severity and the alarm delay of a problem, using information that this agent has but the
    /// status report does not contain.
    private func inContext(_ found: Problem) -> Problem {
        var problem = found
        if found.isOf(.notReady), let member = found.member.map({ MemberID($0) }) {
            let faults = member == me ? readiness.verdict : peers.report(of: member)?.report.notReady ?? []
            if faults.contains(where: { $0.barsClients == true }) {
                problem.delay = .zero
            } else if found.stage == nil, ReadinessState.isRepairable(faults) {
                return found.routine(for: Node.repairTime)
            }
        } else if found.isOf(.memberStopped), let raised = alarms.entry(found.key)?.problem,
            raised.severity == .alarm
        {
            // A new leader may lack the member's last report, which gave the reason for the alarm.
            return raised.aged(from: now - .milliseconds(found.ageMilliseconds), to: now).routine(for: .zero)
        } else if found.isOf(.memberStopped), let since = alarms.entry(found.key)?.since,
            now - since >= Node.maintenanceTime,
            document?.member(MemberID(found.member ?? ""))?.isProxy != true
        {
            (problem.severity, problem.stage) = (.alarm, "overdue")
        } else if found.isOf(.memberLost), !hearsMajority || now - startedAt < raft.timings.lease {
            // No alarm is raised, because the fault may lie with this agent: it may be cut off from the
            // majority, or may have only just started.
            return found.routine(for: nil)
        } else if found.isOf(.noWrites) || found.isOf(.noQuorum),
            now - (alarms.onset(of: found) ?? now) < raft.timings.lease
        {
            // The problem is only a warning at first, because every switchover and every start of an agent
            // briefly looks like an outage.
            problem.isRoutineAtFirst = true
        } else if found.isOf(.noQuorum), alarms.raised.contains(where: { $0.problem.isOf(.writesStuck) }) {
            // The operator has already been called about the effect, and should hear the cause without delay.
            problem.delay = .zero
        }
        return problem
    }

    /// Returns the problem with its age filled in. A problem that normal operation may explain is downgraded
    /// to a warning until its alarm delay has passed.
    private func dated(_ found: Problem) -> Problem {
        let raised = alarms.entry(found.key)
        var problem = found.aged(from: raised?.since ?? alarms.onset(of: found) ?? now, to: now)
        if raised == nil, found.isRoutineAtFirst, !alarms.hasLasted(found, at: now) {
            problem.severity = .warning
        }
        return problem
    }

    /// The problems that this member sends to the other members in its status report, or nil if there are
    /// none.
    var reportedProblems: [Problem]? {
        let held = alarms.raised.map(\.problem).filter { problem in
            !problem.isShared && !problem.isOf(.notReady) && !problem.isOf(.noQuorum)
                && !problem.isOf(.writesStuck) && !alarms.reported.contains { $0.key == problem.key }
        }
        if alarms.reported.isEmpty, held.isEmpty { return nil }
        return (alarms.reported + held).prefix(Node.reportLimit).map { dated($0).asReported }
    }

    // MARK: beginnings and ends

    /// Searches for problems if a search is due, then clears the alarms that have ended and raises those
    /// whose delay has passed. This is called after each event that the node handles.
    mutating func watchProblems() {
        let local = localProblems
        guard alarms.beginSurveyIfDue(local: local, at: now) else { return }
        alarms.report(local + (durabilityProblem.map { [$0] } ?? []) + vacuumProblems + slotProblems)
        let status = statusWithoutProblems(at: now)
        let found = found(in: status)
        alarms.surveyed(found, speaks: ownsSharedAlarms(status), isInService: status.isInService, at: now)
        if isStopping, now - (requests.stoppingSince ?? now) < Node.stoppingTime { return }
        for raised in alarms.raised where isResponsibleForAlarm(raised.problem) {
            if found.contains(where: { $0.key == raised.problem.key }) { continue }
            if isOver(raised, status) { recordEnd(of: raised) }
        }
        let due = found.filter { problem in
            alarms.hasLasted(problem, at: now) && isResponsibleForAlarm(problem) && mayBegin(problem, status)
                && alarms.entry(problem.key).map { $0.problem.stage != problem.stage } ?? true
        }
        guard !due.isEmpty else { return }
        let list = found.map(dated)
        let roots = list.folded()
        for problem in due {
            // The alarms `member-down` and `vacuum-held` are suppressed if another alarm explains them. All
            // other kinds are raised whatever their cause, because external programs may wait for them.
            if problem.isOf(.memberDown) || problem.isOf(.vacuumHeld),
                list.contains(where: { $0.severity == .alarm && $0.explains(problem) })
            {
                continue
            }
            recordBeginning(of: dated(problem), text: (roots.first { $0.key == problem.key } ?? problem).text)
        }
    }

    /// Returns whether this member is responsible for the cluster-wide alarms. Normally the Raft leader is
    /// responsible. Without a leader, the first reachable voter is, provided that it can reach a majority of
    /// the voters.
    private func ownsSharedAlarms(_ status: StatusReport) -> Bool {
        guard status.leader == nil else { return isLeader }
        return status.firstVoterHeard == me.name && hearsMajority
    }

    private var hearsMajority: Bool { heardLeader != nil || document?.voters.isMajority(isReachable) == true }

    /// Returns whether this member is the one that raises and clears the alarm for `problem`. A member that
    /// has just become responsible for the cluster-wide alarms waits four heartbeats, so that it first
    /// receives the other members' status reports and active alarms.
    private func isResponsibleForAlarm(_ problem: Problem) -> Bool {
        guard problem.isShared else {
            return problem.member == me.name
                && (!isStopping || problem.definition?.scope == .shutdownObstacle)
        }
        return alarms.speakingSince.map { isAlone || now - $0 >= raft.timings.heartbeat * 4 } ?? false
    }

    private func mayBegin(_ problem: Problem, _ status: StatusReport) -> Bool {
        // A duplicate of a member's machine raises only the alarm about the duplication. Its alarm hook
        // notifies the operators of the original cluster, which has none of the duplicate's other problems.
        if duplicates.original != nil { return problem.isOf(.duplicateMachine) }
        return (problem.definition?.begins ?? .whenFound).isMet(self, problem, status)
    }

    /// Returns whether an active alarm has really ended, given that the last search did not find its problem.
    /// The problem may still exist but be undetectable at the moment, as an archiving failure is during a
    /// failover.
    private func isOver(_ raised: AlarmTracker.RaisedAlarm, _ status: StatusReport) -> Bool {
        let definition = raised.problem.definition
        if view.followsSource, definition?.scope == .primary { return true }
        return (definition?.ends ?? .whenNotFound).isMet(self, raised, status)
    }

    private mutating func recordBeginning(of problem: Problem, text: String) {
        alarms.raise(problem, in: raft.term, at: now)
        let level: EventRecord.Level =
            problem.severity == .alarm ? .alarm : problem.isOf(.memberStopped) ? .notice : .warning
        var event = newEvent(.note, level, text + Problem.remedyMark + problem.remedy)
        event.kind = problem.kind
        if level == .alarm { event.alarm = problem.key }
        emit(.record(event))
    }

    private mutating func recordEnd(of raised: AlarmTracker.RaisedAlarm) {
        let (problem, subject) = (raised.problem, raised.problem.member ?? "the cluster")
        alarms.end(problem, in: raft.term)
        let slot = problem.isOf(.slotLost) || problem.isOf(.slotAtRisk) ? problem.part : nil
        var kind = problem.definition?.endEvent ?? .resolved
        var text = problem.definition?.endText(problem.member ?? slot ?? subject) ?? "\(problem.key) is over"
        if problem.isShared, problem.member != nil, document?.member(MemberID(subject)) == nil {
            text = "\(subject) was removed"
        } else if problem.isOf(.sourceFails), !view.refusesWrites {
            (kind, text) = (.resolved, "the cluster was promoted, and no longer needs its source cluster")
        } else if let slot,
            consumerSlots?.contains(where: { $0.name == slot && $0.invalidation != nil }) == true
        {
            text =
                "the replication slot \(slot) has been invalidated, so the alarm slot-lost replaces this one"
        } else if problem.isOf(.resourceExhausted) || problem.isOf(.restartLoop), let part = problem.part {
            text = "the alarm \(problem.kind) (\(part)) for \(subject) is cleared"
        } else if kind == .readyAgain, alarms.raised.contains(where: { $0.problem.isOf(.notReady) }) {
            (kind, text) = (.resolved, "\(subject) passes the \(problem.part ?? "") readiness check again")
        }
        // The time since an alarm's detection is not the downtime, which is known only from its record.
        text +=
            problem.isOf(.writesStuck) || problem.isOf(.noWrites)
            ? downtimeText(since: raised.since) : " (first detected \((now - raised.since).roughly) ago)"
        var event = newEvent(kind, .notice, text)
        if problem.severity == .alarm { event.alarm = problem.key }
        emit(.record(event))
    }
}

extension StatusReport {
    var firstVoterHeard: String? { members.first { $0.voter && $0.reachable }?.name }

    /// Returns whether this status report shows that `problem` has ended: either the problem is about an
    /// absent member that is reachable again, or it is about stuck writes and the cluster is in service.
    fileprivate func showsRecovery(_ problem: Problem) -> Bool {
        if problem.isOf(.writesStuck) { return isInService }
        return problem.isShared && members.contains { $0.name == problem.member && $0.reachable }
    }
}

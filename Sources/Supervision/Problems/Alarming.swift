public import Consensus

/// Makes the one list of problems, and records when an alarm begins and ends (docs/internals/problems.md).
extension Node {
    /// A member that was shut down is away for maintenance this long.
    private static let maintenanceTime = Duration.seconds(3600)
    /// A new agent, or a new primary, has found a lasting fault again by then.
    private static let settlingTime = Duration.seconds(20)
    /// Commits that stall again and again are one alarm.
    private static let calmTime = Duration.seconds(20)
    private static let repairTime = Duration.seconds(45)
    /// An ordinary stop is over by then. What its agent raised might not reach the other members.
    static let stoppingTime = Duration.seconds(10)
    /// The other problems of a member that is being stopped only follow from the stop.
    private static let stopObstacles: [ProblemKind] = [
        .walSpaceLow, .postgresHung, .stateUnwritten, .workStalled,
    ]
    /// Each heartbeat carries them.
    private static let reportLimit = 8

    public var alarmRevision: Int { alarms.revision }
    public var alarmMemory: AlarmMemory { alarms.memory(isStopping: isStopping, at: now) }

    /// Called before the first step.
    public mutating func inherit(_ memory: AlarmMemory) { alarms.inherit(memory, at: now) }

    /// Takes a problem that the daemon has found on this member, or nil for its end.
    public mutating func observe(_ kind: ProblemKind, _ problem: Problem?, until end: Instant) {
        var problem = problem
        problem?.member = me.name
        if let cause = problem?.cause { problem?.cause = "\(me): \(cause)" }
        alarms.observe(kind, problem, until: end)
    }

    // MARK: the list

    /// What is found now, and the alarms that are not known to be over.
    func problems(in status: StatusReport) -> [Problem] {
        let found = found(in: status).map(dated)
        let held = alarms.raised.filter { raised in
            isInCluster && !found.contains { $0.key == raised.problem.key } && !status.hasBack(raised.problem)
        }
        return (found + held.map { $0.problem.aged(from: $0.since, to: now) }).folded()
    }

    private func found(in status: StatusReport) -> [Problem] {
        guard isInCluster else { return (status.members.isEmpty ? status.survey : []) + alarms.reported }
        return status.survey.map(inContext)
    }

    /// Corrects a problem by what the status does not say.
    private func inContext(_ found: Problem) -> Problem {
        var problem = found
        if found.isOf(.notReady), let member = found.member.map({ MemberID($0) }) {
            let faults = member == me ? readiness.verdict : report(of: member)?.report.notReady ?? []
            if faults.contains(where: { $0.barsClients == true }) {
                problem.delay = .zero
            } else if found.stage == nil, Readiness.isRepairable(faults) {
                return found.routine(for: Node.repairTime)
            }
        } else if found.isOf(.memberStopped), let since = alarms.entry(found.key)?.since,
            now - since >= Node.maintenanceTime,
            document?.member(MemberID(found.member ?? ""))?.isProxy != true
        {
            (problem.severity, problem.stage) = (.alarm, "overdue")
        } else if found.isOf(.memberLost), !hearsMajority || now - startedAt < raft.timings.lease {
            // It may be this agent that hears nothing.
            return found.routine(for: nil)
        } else if found.isOf(.noWrites) || found.isOf(.noQuorum),
            now - (alarms.onset(of: found) ?? now) < raft.timings.lease
        {
            // Each switchover, and each start of an agent, looks like this for a moment.
            problem.isRoutineAtFirst = true
        }
        return problem
    }

    private func dated(_ found: Problem) -> Problem {
        let raised = alarms.entry(found.key)
        var problem = found.aged(from: raised?.since ?? alarms.onset(of: found) ?? now, to: now)
        if raised == nil, found.isRoutineAtFirst, !alarms.hasLasted(found, at: now) {
            problem.severity = .warning
        }
        return problem
    }

    /// For this member's report.
    var reportedProblems: [Problem]? {
        let held = alarms.raised.map(\.problem).filter { problem in
            !problem.isShared && !problem.isOf(.notReady) && !problem.isOf(.noQuorum)
                && !problem.isOf(.writesStuck) && !alarms.reported.contains { $0.key == problem.key }
        }
        if alarms.reported.isEmpty, held.isEmpty { return nil }
        return (alarms.reported + held).prefix(Node.reportLimit).map { dated($0).asReported }
    }

    // MARK: beginnings and ends

    /// Called after each step.
    mutating func watchProblems() {
        let local = localProblems
        guard alarms.takeTurnToSurvey(local: local, at: now) else { return }
        alarms.report(local + (durabilityProblem.map { [$0] } ?? []) + vacuumProblems)
        let status = unjudgedStatus(at: now)
        let found = found(in: status)
        alarms.surveyed(found, speaks: speaksForCluster(status), isInService: status.isInService, at: now)
        if isStopping, now - (requests.stoppingSince ?? now) < Node.stoppingTime { return }
        for raised in alarms.raised where isMine(raised.problem) {
            if found.contains(where: { $0.key == raised.problem.key }) { continue }
            if isOver(raised, status) { recordEnd(of: raised) }
        }
        let due = found.filter { problem in
            alarms.hasLasted(problem, at: now) && isMine(problem) && mayBegin(problem, status)
                && alarms.entry(problem.key).map { $0.problem.stage != problem.stage } ?? true
        }
        guard !due.isEmpty else { return }
        let list = found.map(dated)
        let roots = list.folded()
        for problem in due {
            // Programs may wait for the other kinds, whatever their cause.
            if problem.isOf(.memberDown) || problem.isOf(.vacuumHeld),
                list.contains(where: { $0.severity == .alarm && $0.explains(problem) })
            {
                continue
            }
            recordBeginning(of: dated(problem), text: (roots.first { $0.key == problem.key } ?? problem).text)
        }
    }

    /// The leader does, and without one the first of a majority of voters.
    private func speaksForCluster(_ status: StatusReport) -> Bool {
        guard status.leader == nil else { return isLeader }
        return status.firstVoterHeard == me.name && hearsMajority
    }

    private var hearsMajority: Bool { heardLeader != nil || document?.voters.isMajority(isReachable) == true }

    /// A new speaker first waits for the others' reports and shared alarms.
    private func isMine(_ problem: Problem) -> Bool {
        guard problem.isShared else {
            return problem.member == me.name
                && (!isStopping || Node.stopObstacles.contains(where: problem.isOf))
        }
        return alarms.speakingSince.map { isAlone || now - $0 >= raft.timings.heartbeat * 4 } ?? false
    }

    private func mayBegin(_ problem: Problem, _ status: StatusReport) -> Bool {
        switch problem.knownKind {
        // A copy's hook reaches the people of the original cluster, which has none of its problems.
        case _ where duplicates.original != nil: problem.isOf(.duplicateMachine)
        case .noQuorum: status.firstVoterHeard ?? me.name == me.name
        // Members without a vote report only to a leader.
        case .memberLost:
            leadership.map { now - $0.startedAt >= raft.timings.lease }
                ?? (document?.voters.contains(MemberID(problem.member ?? "")) == true)
        case .diskReadOnly: postgres.applied?.isReadOnly == true
        case .notReady: readiness.isProven(at: now) || view.isWitness
        default: true
        }
    }

    /// Only a primary can tell that these are over, and a demoted cluster has none.
    private static let primaryProblems: [ProblemKind] = [
        .durability, .wraparound, .vacuumHeld, .diskReadOnly, .archiveFails, .backupFails, .backupOld,
    ]

    /// Whether an alarm that was not found is over. Its cause may only be out of sight.
    private func isOver(_ raised: Alarms.Raised, _ status: StatusReport) -> Bool {
        let hasSettled = leadership?.primary.openedAt.map { now - $0 >= Node.settlingTime } ?? false
        let isKnown = !raised.isInherited || now - startedAt >= Node.settlingTime
        if view.followsSource, Node.primaryProblems.contains(where: raised.problem.isOf) { return true }
        switch raised.problem.knownKind {
        case .noWrites, .sourceFails: return status.isInService
        case .writesStuck: return status.isInService && now - raised.foundAt >= Node.calmTime
        case .noQuorum: return true
        case .durability: return isOpen && document?.durability.isJoint == false
        case .wraparound, .vacuumHeld: return vacuumHorizon != nil
        case .diskReadOnly: return isOpen && postgres.applied?.isReadOnly == false
        case .archiveFails: return hasSettled && !archiving.isInDoubt
        case .backupFails, .backupOld: return hasSettled
        case .cutOff, .memberDown, .postgresFails: return isServing && fence.report != nil
        case .notReady: return isKnown && (readiness.isProven(at: now) || view.isWitness)
        case .diskFilling: return health.report != nil && !space.isFilling
        case .walSpaceLow: return health.report != nil
        case .joinRefused: return isInCluster
        case .postgresHung:
            let isTimed = !raised.isInherited || now - startedAt >= settings.hangTimeout + Node.settlingTime
            return isTimed && (freshHealth != nil || health.report?.isCalm != false)
        default: return isKnown
        }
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

    private mutating func recordEnd(of raised: Alarms.Raised) {
        let (problem, subject) = (raised.problem, raised.problem.member ?? "the cluster")
        alarms.end(problem, in: raft.term)
        var (kind, text) = problem.knownKind?.ending(on: subject) ?? (.resolved, "\(problem.key) is over")
        if problem.isShared, problem.member != nil, document?.member(MemberID(subject)) == nil {
            text = "\(subject) was removed"
        } else if problem.isOf(.sourceFails), !view.refusesWrites {
            (kind, text) = (.resolved, "the cluster was promoted, and no longer needs its source cluster")
        } else if kind == .readyAgain, alarms.raised.contains(where: { $0.problem.isOf(.notReady) }) {
            (kind, text) = (.resolved, "\(subject) passes the \(problem.part ?? "") readiness check again")
        }
        let end = problem.isOf(.writesStuck) ? raised.foundAt : now
        var event = newEvent(kind, .notice, "\(text) (the problem lasted \((end - raised.since).roughly))")
        if problem.severity == .alarm { event.alarm = problem.key }
        emit(.record(event))
    }
}

extension StatusReport {
    fileprivate var firstVoterHeard: String? { members.first { $0.voter && $0.reachable }?.name }

    /// Whether the problem is the absence of a member that is there, or of writes that work.
    fileprivate func hasBack(_ problem: Problem) -> Bool {
        if problem.isOf(.writesStuck) { return isInService }
        return problem.isShared && members.contains { $0.name == problem.member && $0.reachable }
    }
}

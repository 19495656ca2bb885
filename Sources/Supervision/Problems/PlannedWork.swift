import Consensus

/// What an operator has asked of a member. It is no reason for an alarm.
enum PlannedWork: String, Sendable {
    case stop = "stop"
    case restart = "restart"
    /// The member was stopped, and has seen no primary since it started.
    case start = "start"
}

extension Node {
    /// By the member's last report, or by the shared alarms where this agent has heard none.
    func plannedWork(of member: MemberID) -> PlannedWork? {
        if member == me {
            return isStopping ? .stop : requests.restart != nil ? .restart : alarms.wasStopped ? .start : nil
        }
        let told = report(of: member)?.report.plannedWork.flatMap(PlannedWork.init)
        if isReachable(member) { return told }
        let key = Problem.Key(kind: ProblemKind.memberStopped.rawValue, member: member.name)
        return alarms.entry(key) == nil ? told : .stop
    }

    /// Tells all members, since the leader may change before this node exits.
    mutating func announceStop() {
        alarms.stopping()
        guard isInCluster else { return }
        var envelope = Envelope(cluster: clusterID, body: .news)
        envelope.report = ownReport()
        emit(.send(envelope, to: .everyone))
    }
}

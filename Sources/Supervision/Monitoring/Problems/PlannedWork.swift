import Consensus

/// A stop, restart or start of a member that an operator has requested. The disruption that such work causes
/// is expected, and is no reason for an alarm.
enum PlannedWork: String, Sendable {
    case stop = "stop"
    case restart = "restart"
    /// The member has been started after a planned stop, and has not seen a working primary since.
    case start = "start"
}

extension Node {
    /// Returns the planned work in progress on `member`, or nil if there is none. For another member, the
    /// answer comes from that member's last status report. An unreachable member also counts as stopped if
    /// the cluster has a `member-stopped` alarm for it, since this agent may have missed the report.
    func plannedWork(of member: MemberID) -> PlannedWork? {
        if member == me {
            return isStopping ? .stop : requests.restart != nil ? .restart : alarms.wasStopped ? .start : nil
        }
        let told = peers.report(of: member)?.report.plannedWork.flatMap(PlannedWork.init)
        if isReachable(member) { return told }
        let key = Problem.Key(kind: ProblemKind.memberStopped.rawValue, member: member.name)
        return alarms.entry(key) == nil ? told : .stop
    }
}

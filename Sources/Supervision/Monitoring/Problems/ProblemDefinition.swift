import Consensus

/// Describes one kind of problem: how it is shown, what it causes, and when its alarm begins and ends.
/// `ProblemKind.definition` has one for each kind. No parameter has a default, so a new kind can't leave a
/// step out.
public struct ProblemDefinition {
    /// Which member raises the alarm, and in which situations.
    enum Scope {
        /// The affected member raises the alarm, unless that member is shutting down. The leader raises it if
        /// the problem names no member.
        case ordinary
        /// Like `ordinary`, but the problem can block a shutdown, so a stopping member raises the alarm too.
        case shutdownObstacle
        /// The problem is a member's absence, so the leader raises the alarm for the whole cluster.
        case absentMember
        /// Like `ordinary`, but only a primary can detect the end of the problem. The alarm is therefore
        /// cleared when the cluster becomes a standby cluster, which has no primary.
        case primary
        /// No member raises an alarm. The problem appears only in the list of current problems.
        case listedOnly
    }

    /// The heading under which `matriarch doctor` lists the problem.
    public let topic: String
    /// The kinds of problems that this one can cause. They are listed under it, and not by themselves.
    let causes: [ProblemKind]
    let scope: Scope
    let begins: AlarmStartCondition
    let ends: AlarmEndCondition
    /// The kind of the event that is recorded when the alarm ends.
    let endEvent: EventKind
    /// Returns the text of that event. The argument is the name of the affected member or slot, or "the
    /// cluster".
    let endText: (String) -> String

    var raisesAlarm: Bool { scope != .listedOnly }

    /// Returns the definition of a problem that appears only in the list of current problems, and for which
    /// no alarm is raised.
    static func listedOnly(topic: String, causes: [ProblemKind]) -> ProblemDefinition {
        ProblemDefinition(
            topic: topic, causes: causes, scope: .listedOnly, begins: .when { _ in false },
            ends: .whenNotFound,
            endEvent: .resolved, endText: { "the problem of \($0) is over" })
    }
}

/// Decides whether the alarm for a problem that has lasted long enough may be raised now.
struct AlarmStartCondition: Sendable {
    let isMet: @Sendable (Node, Problem, StatusReport) -> Bool

    static func when(_ condition: @escaping @Sendable (Node) -> Bool) -> Self {
        Self { node, _, _ in condition(node) }
    }

    static let whenFound = when { _ in true }

    /// Only the first reachable voter raises the alarm, so that a minority of the members raises it once.
    static let onFirstVoter = Self { node, _, status in status.firstVoterHeard ?? node.me.name == node.me.name
    }

    /// The affected member must have had the chance to report. Non-voters send their status reports only to
    /// the leader, so without a leader only a voter can be missed. A new leader first waits one lease
    /// duration.
    static let onceReportsWereDue = Self { node, problem, _ in
        node.leadership.map { node.now - $0.startedAt >= node.raft.timings.lease }
            ?? (node.document?.voters.contains(MemberID(problem.member ?? "")) == true)
    }
}

/// Decides whether an active alarm has really ended, given that the last search did not find its problem. The
/// problem may still exist but be undetectable at the moment, as an archiving failure is during a failover.
struct AlarmEndCondition: Sendable {
    let isMet: @Sendable (Node, AlarmTracker.RaisedAlarm, StatusReport) -> Bool

    static func when(_ condition: @escaping @Sendable (Node) -> Bool) -> Self {
        Self { node, _, _ in condition(node) }
    }

    /// The alarm ends at once, unless the previous agent raised it. The new agent first needs time to find
    /// the problem again.
    static let whenNotFound = Self { node, alarm, _ in
        !alarm.isInherited || node.now - node.startedAt >= Node.settlingTime
    }

    static let inService = Self { _, _, status in status.isInService }

    /// The cluster is in service, and the problem has stayed away for `calmTime`.
    static let inServiceForAWhile = Self { node, alarm, status in
        status.isInService && node.now - alarm.foundAt >= Node.calmTime
    }

    static let readinessChecked = Self { node, alarm, status in
        // An agent checks its configuration as soon as it has started, so that check needs no settling time.
        (alarm.problem.part == ReadinessCheck.settings.rawValue || whenNotFound.isMet(node, alarm, status))
            && node.hasCheckedReadiness
    }

    /// The health probes work, and a new agent has watched Postgres for long enough to notice a hang.
    static let hangRuledOut = Self { node, alarm, _ in
        let watched = node.now - node.startedAt
        let isTimed = !alarm.isInherited || watched >= node.settings.hangTimeout + Node.settlingTime
        return isTimed && (node.freshHealth != nil || node.health.report?.isCalm != false)
    }
}

extension Node {
    /// Whether this primary has accepted clients for long enough to have detected its own problems.
    var hasSettledAsPrimary: Bool {
        leadership?.primary.openedAt.map { now - $0 >= Node.settlingTime } ?? false
    }

    /// Whether the results of the readiness checks are current. A witness has no such checks.
    var hasCheckedReadiness: Bool { readiness.isProven(at: now) || view.isWitness }
}

import Consensus

/// Reports which guarantee holds for acknowledged writes: an event whenever the synchronous standbys change,
/// and a problem while the primary has none.
extension Node {
    /// On the Raft leader, records an event when the synchronous mode or the synchronous set has changed,
    /// because that changes the guarantee for acknowledged writes.
    mutating func recordDurabilityChange() {
        guard isLeader, let durability = document?.durability,
            let last = syncReplication.changed(to: durability),
            durability.isQuorum, !durability.isJoint, document?.source == nil,
            last.current != durability.current || last.mode != durability.mode
        else { return }
        let names = durability.current.members.filter { $0 != me }.map(\.name).joined(separator: ", ")
        if durability.current.acknowledgements == 0 {
            // When a major upgrade is rolled back, the set's only member is the standby that kept the old
            // data. The event must name that member, not the leader that committed the rollback.
            let alone = holdsOtherSystem ? durability.current.members.first ?? me : me
            record(.durability, .warning, withoutStandby(alone))
        } else {
            let change =
                "the synchronous mode changed from \(last.mode.rawValue) to "
                + "\(durability.mode.rawValue): "
            let first = last.mode == durability.mode ? "" : change
            let need = durability.current.acknowledgements
            record(.durability, .notice, "\(first)commits on \(me) wait for \(need) of the standbys \(names)")
        }
    }

    /// Returns the message that says that `primary` has no synchronous standby, and what that means for
    /// commits.
    private func withoutStandby(_ primary: MemberID) -> String {
        "no synchronous standby answers \(primary): "
            + (document?.leastAcknowledgements == 0
                ? "commits are not replicated synchronously, so no automatic failover is possible "
                    + "while \(primary) is down"
                : "commits are blocked until enough synchronous standbys answer")
    }

    /// The problem to report when the mode is `quorum` or `quorum_strict` but this primary has no synchronous
    /// standby; nil otherwise.
    var durabilityProblem: Problem? {
        guard isCurrentPrimary, let document, document.durability.isQuorum, document.source == nil,
            document.durability.current.acknowledgements == 0
        else { return nil }
        let others = document.members.filter {
            $0.id != me && document.carriesSlots($0) && !$0.tags.contains("nosync")
        }.map(\.id)
        var problem = Problem.alarm(
            .durability, withoutStandby(me), remedy: "bring a standby back, and keep \(me) running until then"
        )
        problem.absentees = others.map(\.name)
        let isPlanned = others.allSatisfy { member in
            plannedWork(of: member) == .stop
                || isReachable(member) && peers.report(of: member)?.report.isProgressing == true
        }
        if isPlanned { return problem.routine(for: nil) }
        // A reachable standby is probably restarting or switching to a new primary, and will be back soon.
        // The problem therefore counts as routine for the first 15 seconds.
        return others.contains(where: isReachable) ? problem.routine(for: .seconds(15)) : problem
    }
}

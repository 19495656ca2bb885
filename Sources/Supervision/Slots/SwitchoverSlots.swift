import Consensus

/// The rules that keep a switchover from losing logical replication slots.
extension Rule {
    static let switchoverListSlots = Rule(
        name: "switchover-list-slots",
        why: "Logical slots are listed again before a switchover, because one may have just been created.",
        applies: { node in
            guard let run = node.optionalSwitchover, node.slots.listedAt < run.startedAt else {
                return false
            }
            return node.haveSlotsChanged || (node.slots.areKnown && node.slots.own == nil)
        },
        action: { node in
            guard node.jobs.background == nil, node.mayTry(.tendSlots) else {
                return .wait("listing the logical slots before the switchover")
            }
            return .order(.tendSlots(node.slotMaintenancePlan))
        })

    static let switchoverWouldLoseSlots = Rule(
        name: "switchover-would-lose-slots",
        why: "A switchover that an operator requested is abandoned if it would lose a logical slot.",
        applies: { $0.slotsLostBySwitchover != nil },
        action: { .abandonSwitchover($0.slotsLostBySwitchover ?? "") })
}

/// The primary's checks of logical replication slots, for a switchover and for `synchronized_standby_slots`
/// (docs/internals/slots.md: Logical slots).
extension Node {
    /// How long after a new primary starts accepting clients the consumers of logical slots wait for a
    /// standby that is not streaming from it yet.
    private static let followTimeout = Duration.seconds(10)

    /// Returns the reason why a switchover to `target` could lose logical slots now, or nil if it could not.
    /// It is called on the primary.
    func slotsLeft(behindBy target: MemberID) -> String? {
        if slots.areKnown, slots.own == nil {
            return "the agent on \(me) has not read the list of logical slots from Postgres yet: wait, "
                + "and try again"
        }
        guard let theirs = peers.report(of: target)?.report else { return nil }
        if let left = theirs.unprotectedSlots {
            return
                "\(target) has no copy of the logical slots \(left.joined(separator: ", ")) yet: wait, and "
                + "try again"
        }
        guard slots.own?.logical.isEmpty == false, let heard = theirs.heardSlots,
            heard < slots.telling.requiredRevision
        else { return nil }
        return "\(target) has no copy of the newest logical slots yet: wait, and try again"
    }

    /// The running switchover, if it may still be abandoned to protect a logical slot; otherwise nil. A
    /// switchover continues regardless of slots if this node is being stopped or can't write its state file.
    fileprivate var optionalSwitchover: Switchover.ActiveSwitchover? {
        guard let run = switchover.run, !run.isClosed, !isStopping, !store.isUnwritable else {
            return nil
        }
        return run
    }

    fileprivate var slotsLostBySwitchover: String? {
        optionalSwitchover.flatMap { slotsLeft(behindBy: $0.target) }
    }

    /// Whether a logical slot on this primary was created, dropped or advanced since the agent last listed
    /// the slots.
    var haveSlotsChanged: Bool { postgres.report?.slotDigest != slots.listedDigest }

    /// The standbys for which the consumers of failover slots can wait (`synchronized_standby_slots`). The
    /// list is empty unless this member is the primary.
    var awaitableStandbys: [SlotMaintenancePlan.StandbySlot] {
        guard writesAsPrimary, let document else { return [] }
        let isNew = leadership?.primary.openedAt.map { now - $0 < Node.followTimeout } ?? true
        return document.members.compactMap { member in
            guard member.id != me, member.kind == .data, isReachable(member.id),
                let theirs = peers.report(of: member.id)?.report, theirs.dataState == .valid,
                theirs.streaming || isNew
            else { return nil }
            return SlotMaintenancePlan.StandbySlot(
                slot: member.slotName, mayLead: document.carriesSlots(member))
        }
    }
}

import Consensus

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
            return .order(.tendSlots(node.slotCare))
        })

    static let switchoverWouldLoseSlots = Rule(
        name: "switchover-would-lose-slots",
        why: "A switchover that an operator requested is abandoned if it would lose a logical slot.",
        applies: { $0.slotsLostBySwitchover != nil },
        action: { .abandonSwitchover($0.slotsLostBySwitchover ?? "") })
}

/// What a switchover and `synchronized_standby_slots` need of the primary (protocol: Logical slots).
extension Node {
    /// How long consumers wait for a standby that has yet to follow a new primary.
    static let followTimeout = Duration.seconds(10)

    /// On the primary: why consumers of logical slots would be harmed if `target` took over now.
    func slotsLeft(behindBy target: MemberID) -> String? {
        if slots.areKnown, slots.own == nil {
            return "the agent on \(me) has not read the list of logical slots from Postgres yet: wait, "
                + "and try again"
        }
        guard let theirs = report(of: target)?.report else { return nil }
        if let left = theirs.unprotectedSlots {
            return
                "\(target) has no copy of the logical slots \(left.joined(separator: ", ")) yet: wait, and "
                + "try again"
        }
        guard slots.own?.logical.isEmpty == false, let heard = theirs.heardSlots,
            heard < slots.telling.grownAt
        else { return nil }
        return "\(target) has no copy of the newest logical slots yet: wait, and try again"
    }

    /// A switchover that can still be called off. One for a shutdown or a broken disk goes on regardless.
    fileprivate var optionalSwitchover: Switchover.Run? {
        guard let run = switchover.run, !run.isClosed, !isStopping, !store.isUnwritable else {
            return nil
        }
        return run
    }

    fileprivate var slotsLostBySwitchover: String? {
        optionalSwitchover.flatMap { slotsLeft(behindBy: $0.target) }
    }

    /// On the primary: a logical slot was created, dropped or advanced since the last round began.
    var haveSlotsChanged: Bool { postgres.report?.slotDigest != slots.listedDigest }

    /// On the primary: the standbys that consumers of failover slots can wait for.
    var awaitableStandbys: [SlotCare.Standby] {
        guard writesAsPrimary, let document else { return [] }
        let isNew = leadership?.primary.openedAt.map { now - $0 < Node.followTimeout } ?? true
        return document.members.compactMap { member in
            guard member.id != me, member.kind == .data, isReachable(member.id),
                let theirs = report(of: member.id)?.report, theirs.dataState == .valid,
                theirs.streaming || isNew
            else { return nil }
            return SlotCare.Standby(slot: member.slotName, mayLead: document.carriesSlots(member))
        }
    }
}

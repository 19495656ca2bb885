import Consensus

/// How far another member has got. The physical slot kept for that member may release earlier WAL.
public struct SlotGoal: Hashable, Codable, Sendable {
    public var slot: String
    /// Nil while the member's position is unknown or on another timeline. The slot then stays where it is.
    public var reached: LSN?
    /// The member streams from another upstream, so the slot need not keep rows for its queries.
    public var streamsElsewhere = false
}

extension Rule {
    static let repairSlots = slotKeeping(
        "mend-slots", asPrimary: true,
        why: "The primary recreates replication slots that have lost their WAL, and advances unused "
            + "slots to free WAL.")

    static let tendSlots = slotKeeping(
        "tend-slots", asPrimary: false,
        why: "Unused replication slots on a standby are advanced, so that the WAL they retain does "
            + "not fill the disk.")

    private static func slotKeeping(_ name: String, asPrimary: Bool, why: String) -> Rule {
        Rule(
            name: name, why: why, applies: { $0.writesAsPrimary == asPrimary && $0.isSlotRoundDue },
            action: { .order(.tendSlots($0.slotCare)) })
    }
}

/// Every data member keeps a physical slot for every other, so that after a failover the standbys find the
/// WAL that they need on the new primary (protocol: Slots).
///
/// On the primary, walsenders advance the slots. On a standby the agent advances them.
extension Node {
    /// The interval between two rounds. A standby keeps at most one round's WAL longer than needed.
    static let slotRound = Duration.seconds(10)

    fileprivate var isSlotRoundDue: Bool {
        let rest = now - slots.roundBeganAt
        guard rest >= Slots.hastyRound, postgres.applied != nil, jobs.background == nil,
            !view.slots.isEmpty || followsAfterDemotion,
            now >= slots.nextRound, mayTry(.tendSlots)
        else { return false }
        if isSlotRoundHasty || space.isSaving { return true }
        return rest >= Node.slotRound && !isOpeningUnderWay
    }

    private var slotOwners: [Member] {
        document?.members.filter { $0.id != me && $0.kind == .data } ?? []
    }

    var slotGoals: [SlotGoal] {
        slotOwners.map { owner in
            // A member whose data is not valid yet streams from the primary, never from a relay.
            let isValid = report(of: owner.id)?.report.dataState == .valid
            let relay = isValid ? document?.relay(for: owner)?.id : nil
            let source = relay ?? document?.primary?.member
            return SlotGoal(
                slot: owner.slotName, reached: reached(by: owner.id), streamsElsewhere: source != me)
        }
        .sorted { $0.slot < $1.slot }
    }

    /// How much of the local timeline another member holds. LSNs of other timelines are not comparable.
    private func reached(by sibling: MemberID) -> LSN? {
        guard let mine = postgres.report?.position,
            let replayed = postgres.report?.replayed ?? postgres.report?.position?.lsn,
            let heard = report(of: sibling)?.report,
            let theirs = heard.dataState == .joining ? heard.endInFiles ?? heard.position : heard.position,
            theirs.timeline == mine.timeline
        else { return nil }
        return min(theirs.lsn, replayed)
    }
}

import Consensus

/// The target position of the physical replication slot that this member keeps for another member, the slot's
/// owner. The slot need not retain WAL that its owner already has.
public struct PhysicalSlotTarget: Hashable, Codable, Sendable {
    public var slot: String
    /// The LSN up to which the slot's owner has the WAL. Nil while the owner's position is unknown or on
    /// another timeline, in which case the slot is not advanced.
    public var reached: LSN?
    /// Whether the slot's owner streams from a server other than this one. If so, the slot need not hold back
    /// vacuum for the owner's queries.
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
            action: { .order(.tendSlots($0.slotMaintenancePlan)) })
    }
}

/// Every data member keeps a physical slot for every other data member. After a failover, the new primary
/// therefore still has the WAL that the standbys need (protocol: Slots).
///
/// On the primary, the walsenders advance the slots. On a standby, the agent advances them periodically.
extension Node {
    /// The normal interval between two runs of slot maintenance. A standby retains WAL for about this much
    /// longer than the other members need it.
    private static let slotMaintenanceInterval = Duration.seconds(10)

    fileprivate var isSlotRoundDue: Bool {
        let rest = now - slots.roundBeganAt
        guard rest >= ReplicationSlotState.urgentMaintenanceInterval, postgres.applied != nil,
            jobs.background == nil,
            !view.slots.isEmpty || followsAfterDemotion,
            now >= slots.nextRound, mayTry(.tendSlots)
        else { return false }
        if isSlotMaintenanceUrgent || space.isSaving { return true }
        return rest >= Node.slotMaintenanceInterval && !isOpeningUnderWay
    }

    private var slotOwners: [Member] {
        document?.members.filter { $0.id != me && $0.kind == .data } ?? []
    }

    var slotGoals: [PhysicalSlotTarget] {
        slotOwners.map { owner in
            // A member whose data is not valid yet always streams from the primary, never from a cascading
            // standby (relay).
            let isValid = peers.report(of: owner.id)?.report.dataState == .valid
            let relay = isValid ? document?.relay(for: owner)?.id : nil
            let source = relay ?? document?.primary?.member
            return PhysicalSlotTarget(
                slot: owner.slotName, reached: reached(by: owner.id), streamsElsewhere: source != me)
        }
        .sorted { $0.slot < $1.slot }
    }

    /// Returns the LSN up to which the member `sibling` has the WAL, capped at the local replay position.
    /// Returns nil if that member's position is unknown or on another timeline, because LSNs of different
    /// timelines are not comparable.
    private func reached(by sibling: MemberID) -> LSN? {
        guard let mine = postgres.report?.position,
            let replayed = postgres.report?.replayed ?? postgres.report?.position?.lsn,
            let heard = peers.report(of: sibling)?.report,
            let theirs = heard.dataState == .joining ? heard.endInFiles ?? heard.position : heard.position,
            theirs.timeline == mine.timeline
        else { return nil }
        return min(theirs.lsn, replayed)
    }
}

internal import Supervision

/// One run of the periodic maintenance of the local replication slots. It covers the physical slots for the
/// other members, the slot that retains unarchived WAL, the slot-related settings, and a standby's copies of
/// the primary's logical slots.
struct MaintainSlots {
    let care: SlotMaintenancePlan

    /// Runs the maintenance. Among other things, it advances the slots that no standby is streaming from, and
    /// recreates the slots that have lost their WAL.
    ///
    /// - Parameter found: Receives the report on the slots that exist afterwards. It may be set even if this
    ///   function throws, because some errors are thrown only at the end.
    func run(in context: OperationContext, found: inout SlotReport?, hasLostHold: inout Bool) throws {
        let session = try RoleReconciler(context: context).openRepairSession(
            context.verified.credentials, pausesLogging: true)
        // If `openRepairSession` had to repair a role, it has resumed the session's logging or has opened a
        // different session. The logging must then be paused again.
        if !session.isLoggingPaused { try session.pauseLogging(until: context.deadline) }
        try PhysicalSlots(context: context).maintainPhysical(session, care.physical)
        let isStandby = try session.query("select pg_is_in_recovery()", until: context.deadline).value == "t"
        var failure: (any Error)?
        if let hold = care.archiveHold {
            maintain(hold, ArchiveSlot(context: context, session: session), isStandby, &hasLostHold)
        }
        do {
            SlotSettings(context: context).maintainSlotSettings(
                session, standbys: isStandby ? nil : care.standbys, isDemoted: care.isDemoted)
            if isStandby {
                // A standby forgets the cached credentials. Another primary may set a newer password, and
                // this member must not restore the old password after its own promotion.
                context.verified.forgetCredentials()
                if care.isDemoted { try PhysicalSlots(context: context).dropSlotOfSource(session) }
                try SlotCopies(context: context).maintainSlotCopies(session, care)
            } else if let credentials = context.verified.credentials {
                // Repair the roles here too, because standbys could not reconnect if somebody had changed the
                // replication password by hand.
                try RoleReconciler(context: context).reconcileOwnRoles(session, credentials)
            }
            try PreviousManagerSlots(instance: context.instance).dropUnneeded(
                session, care.physical, in: context)
        } catch { failure = error }
        do {
            try TimelineSegmentRebuilder(wal: context.wal).supply(by: session, until: context.deadline)
        } catch {
            failure = failure ?? error
        }
        found = try SlotInventory(context: context).slotReport(session, isStandby: isStandby)
        if care.findsOldestWAL { found?.oldestLog = try SlotInventory(context: context).oldestWAL(session) }
        if let failure { throw failure }
    }

    /// Maintains the slot that retains unarchived WAL. A failure is only reported, so that the other slots
    /// are still maintained when, for example, `max_replication_slots` leaves no room for this slot.
    private func maintain(
        _ hold: ArchiveWALRetention, _ slot: ArchiveSlot, _ isStandby: Bool, _ isLost: inout Bool
    ) {
        var warning: String?
        do { try slot.maintain(hold, isStandby: isStandby, isLost: &isLost) } catch {
            warning =
                "the replication slot that keeps unarchived WAL on this member could not be created or "
                + "updated: \(error)"
        }
        slot.context.note(warning, ifNewAbout: ArchiveSlot.name)
    }
}

internal import Supervision

/// One round of slot maintenance: physical slots, the WAL that they keep, slot settings and copies of logical
/// slots.
struct MaintainSlots {
    let care: SlotCare

    /// Advances slots that nobody streams from, and recreates those that lost their WAL.
    ///
    /// - Parameter found: the slots that exist afterwards, also when the round failed in part.
    func run(in context: OperationContext, found: inout SlotReport?, hasLostHold: inout Bool) throws {
        let session = try Roles(context: context).openRepairSession(
            context.verified.credentials, pausesLogging: true)
        // A repair resumes the logging, or ends in another session.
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
                // Another primary may set a newer password, which a promotion must not take back.
                context.verified.forgetCredentials()
                if care.isDemoted { try PhysicalSlots(context: context).dropSlotOfSource(session) }
                try SlotCopies(context: context).maintainSlotCopies(session, care)
            } else if let credentials = context.verified.credentials {
                // A password that was changed by hand would keep new connections out.
                try Roles(context: context).reconcileOwnRoles(session, credentials)
            }
            try FormerSlots(instance: context.instance).dropUnneeded(session, care.physical, in: context)
        } catch { failure = error }
        do { try ForkSegments(wal: context.wal).supply(by: session, until: context.deadline) } catch {
            failure = failure ?? error
        }
        found = try SlotInventory(context: context).slotReport(session, isStandby: isStandby)
        if care.findsOldestWAL { found?.oldestLog = try SlotInventory(context: context).oldestWAL(session) }
        if let failure { throw failure }
    }

    /// The other slots are maintained even when none is free for the hold.
    private func maintain(_ hold: ArchiveHold, _ slot: ArchiveSlot, _ isStandby: Bool, _ isLost: inout Bool) {
        var warning: String?
        do { try slot.maintain(hold, isStandby: isStandby, isLost: &isLost) } catch {
            warning =
                "the replication slot that keeps unarchived WAL on this member could not be created or "
                + "updated: \(error)"
        }
        slot.context.note(warning, ifNewAbout: ArchiveSlot.name)
    }
}

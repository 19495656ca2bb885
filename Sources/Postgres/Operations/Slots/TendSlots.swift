internal import Platform
internal import Supervision

/// One round of slot maintenance: physical slots, slot settings and copies of logical slots.
struct TendSlots {
    let care: SlotCare

    /// Advances slots that nobody streams from, and recreates those that lost their WAL.
    ///
    /// - Parameter found: the slots that exist afterwards, also when the round failed in part.
    func run(in context: OperationContext, found: inout SlotReport?) throws {
        let session = try Roles(context: context).openMendingSession(context.verified.credentials)
        try PhysicalSlots(context: context).tendPhysical(session, care.physical)
        let isStandby = try session.query("select pg_is_in_recovery()", until: context.deadline).value == "t"
        var failure: (any Error)?
        do {
            SlotSettings(context: context).tendSlotSettings(
                session, standbys: isStandby ? nil : care.standbys)
            if isStandby {
                // Another primary may set a newer password, which a promotion must not take back.
                context.verified.forgetCredentials()
                try SlotCopies(context: context).tendSlotCopies(session, care)
            } else if let credentials = context.verified.credentials {
                // A password that was changed by hand would keep new connections out.
                try Roles(context: context).bringOwnRoles(session, credentials)
            }
        } catch { failure = error }
        found = try SlotInventory(context: context).slotReport(session, isStandby: isStandby)
        if let failure { throw failure }
    }
}

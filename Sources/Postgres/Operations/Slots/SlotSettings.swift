internal import Platform
internal import Supervision

/// Adapts the user's settings about slots to the role of this member (docs/internals/slots.md).
struct SlotSettings {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    private static let standbySlots = "synchronized_standby_slots"
    private static let idleTimeout = "idle_replication_slot_timeout"
    private static let synchronization = "sync_replication_slots"
    private static let feedback = "hot_standby_feedback"
    /// The time for the walreceiver to read its settings and tell the primary. Nothing here shows that it
    /// has; if it has not, the rules ask again.
    private static let feedbackGap = Duration.milliseconds(500)

    /// A failure is reported once, and does not keep the round from the slots themselves.
    ///
    /// - Parameter standbys: those that stream from this primary; nil on a standby.
    func maintainSlotSettings(_ session: Connection, standbys: [SlotCare.Standby]?, isDemoted: Bool) {
        var failure: String?
        do {
            let hasCopies = try standbys == nil && !SlotRecord.read(instance).copies.isEmpty
            let overrides = SettingOverrides(instance: instance, session: session, deadline: context.deadline)
            // The agent may have ended during a renewal.
            try overrides.restore(Self.feedback)
            // A copy is idle whenever its consumer has nothing new to confirm.
            try overrides.adapt(Self.idleTimeout, off: "0") { hasCopies ? "0" : $0 }
            try overrides.adapt(Self.synchronization, off: "off") { isDemoted ? "off" : $0 }
            let change = try overrides.adapt(Self.standbySlots, off: "") { requested in
                let present = try session.query(
                    "select slot_name from pg_replication_slots where slot_type = 'physical'",
                    until: context.deadline
                )
                return Self.awaited(requested, present: present.firstColumn, standbys: standbys)
            }
            if let (requested, value) = change, standbys != nil {
                context.note(
                    "this primary uses \(Self.standbySlots) = '\(value)' instead of your value "
                        + "'\(requested)'. The agent adapts the list so that logical replication does not "
                        + "wait for a missing slot or standby")
            }
        } catch { failure = "the settings for replication slots cannot be updated: \(error)" }
        context.note(failure, ifNewAbout: "slot settings")
    }

    /// Turns the feedback off and on again, which makes the primary forget this standby's `catalog_xmin`.
    func renewFeedback(_ session: Connection) throws {
        let overrides = SettingOverrides(instance: instance, session: session, deadline: context.deadline)
        try overrides.adapt(Self.feedback, off: "off") { _ in "off" }
        Deadline.pause(Self.feedbackGap)
        try overrides.restore(Self.feedback)
    }

    /// Clears `synchronized_standby_slots` until the next round.
    func suspendStandbySlots(_ session: Connection) throws {
        try SettingOverrides(instance: instance, session: session, deadline: context.deadline)
            .adapt(Self.standbySlots, off: "") { _ in "" }
    }

    /// The value of `synchronized_standby_slots` that does here what `requested` is meant to do.
    ///
    /// A slot that does not exist, or whose member is unreachable, would block consumers. A member keeps no
    /// slot for itself: a list that names it was written for another primary, and stands for all that may
    /// lead.
    static func awaited(_ requested: String, present: [String], standbys: [SlotCare.Standby]?) -> String {
        let named = requested.lowercased().split { $0 == "," || $0 == "\"" || $0.isWhitespace }.map(
            String.init)
        var names = named.filter(present.contains)
        if let standbys {
            func isMembers(_ name: String) -> Bool { name.hasPrefix("matriarch_") }
            names.removeAll { name in isMembers(name) && !standbys.contains { $0.slot == name } }
            if named.contains(where: { isMembers($0) && !present.contains($0) }) {
                names += standbys.filter(\.mayLead).map(\.slot).filter {
                    present.contains($0) && !names.contains($0)
                }
            }
        }
        return names == named ? requested : names.joined(separator: ",")
    }
}

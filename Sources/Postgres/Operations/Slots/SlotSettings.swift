internal import Platform
internal import Supervision

/// Adapts the user's slot-related Postgres settings, such as `synchronized_standby_slots`, to whether this
/// member is the primary or a standby (docs/internals/slots.md).
struct SlotSettings {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    private static let standbySlots = "synchronized_standby_slots"
    private static let idleTimeout = "idle_replication_slot_timeout"
    private static let synchronization = "sync_replication_slots"
    private static let feedback = "hot_standby_feedback"
    /// The time for which `hot_standby_feedback` stays off, so that the walreceiver can reload its settings
    /// and inform the primary. The standby can't see whether that has happened. If it has not, the agent
    /// requests another attempt later.
    private static let feedbackGap = Duration.milliseconds(500)

    /// Brings the slot-related settings in line with this member's role. A failure is reported once and is
    /// not thrown, so that the slots themselves are still maintained.
    ///
    /// - Parameter standbys: The standbys that stream from this primary; nil if this member is a standby.
    func maintainSlotSettings(
        _ session: Connection, standbys: [SlotMaintenancePlan.StandbySlot]?, isDemoted: Bool
    ) {
        var failure: String?
        do {
            let hasCopies = try standbys == nil && !SlotCopyRegistry.read(instance).copies.isEmpty
            let overrides = SettingOverrides(instance: instance, session: session, deadline: context.deadline)
            // Restore `hot_standby_feedback`, in case the agent exited while `renewFeedback` had it turned
            // off.
            try overrides.restore(Self.feedback)
            // Disable the idle timeout while there are slot copies. A copy looks idle whenever the consumer
            // on the primary has nothing new to confirm, and Postgres would then invalidate the copy.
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

    /// Turns `hot_standby_feedback` off and on again, which makes the primary forget this standby's
    /// `catalog_xmin`. The primary then accepts an older `catalog_xmin`, which a new slot copy may need.
    func renewFeedback(_ session: Connection) throws {
        let overrides = SettingOverrides(instance: instance, session: session, deadline: context.deadline)
        try overrides.adapt(Self.feedback, off: "off") { _ in "off" }
        Deadline.pause(Self.feedbackGap)
        try overrides.restore(Self.feedback)
    }

    /// Clears `synchronized_standby_slots`. The next call of `maintainSlotSettings` restores the setting.
    func suspendStandbySlots(_ session: Connection) throws {
        try SettingOverrides(instance: instance, session: session, deadline: context.deadline)
            .adapt(Self.standbySlots, off: "") { _ in "" }
    }

    /// Returns the value of `synchronized_standby_slots` to use on this member in place of the user's value
    /// `requested`.
    ///
    /// Slots that do not exist here are removed from the list, and on a primary so are the slots of members
    /// that are not streaming. Such slots would block logical replication.
    ///
    /// A member keeps no slot for itself. So a list that names a member's slot that is missing here was
    /// probably written for another primary. The slots of all standbys that may become the primary are then
    /// added.
    static func awaited(_ requested: String, present: [String], standbys: [SlotMaintenancePlan.StandbySlot]?)
        -> String
    {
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

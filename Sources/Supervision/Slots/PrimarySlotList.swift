import Consensus

/// The list of the primary's logical replication slots, as another member has received it. Standbys keep
/// copies of these slots, and compare their copies with this list (protocol: Logical slots).
public struct PrimarySlotList: Hashable, Codable, Sendable {
    /// The maximum number of slots that standbys copy. If the primary has more, the first slots in name order
    /// are copied.
    public static let limit = 256
    /// The maximum size, in bytes, of a list of slot names in a message or an event.
    static let nameBytes = 8192

    /// The report that the primary sent, with its failover slots merged into `report.logical`.
    private(set) var report: SlotReport
    /// The timeline to which the slots' LSNs belong; nil if the primary's message named no timeline.
    public let timeline: Timeline?
    private var byName: [String: LogicalSlot]

    public init(_ told: SlotReport, timeline: Timeline?) {
        report = told
        report.logical = (told.logical + (told.failover ?? [])).sorted { $0.name < $1.name }
        report.failover = nil
        self.timeline = timeline
        byName = report.logical.byName
    }

    /// Returns the primary's slot of which `copy` is a standby's copy. Returns nil if the primary has dropped
    /// the slot, or has created a different slot with the same name.
    func original(of copy: LogicalSlot) -> LogicalSlot? {
        byName[copy.name].flatMap { $0.isSame(as: copy) ? $0 : nil }
    }

    func without(_ names: [String]) -> PrimarySlotList {
        var list = self
        list.report.logical.removeAll { names.contains($0.name) }
        list.byName = list.report.logical.byName
        return list
    }

    /// Returns the work that makes the slot copies of a standby match this list when the standby is promoted.
    /// A copy is dropped if it has lost its WAL or is not listed, and is advanced if it is behind the listed
    /// position.
    public func care(atPromotionOf copies: [LogicalSlot]) -> SlotMaintenancePlan {
        var care = SlotMaintenancePlan([])
        for copy in copies where copy.copy != nil {
            guard let slot = original(of: copy), !copy.isLost else {
                care.drop.append(copy.name)
                continue
            }
            if slot.confirmed > copy.confirmed {
                care.advance.append(.init(slot: copy.name, database: copy.database, to: slot.confirmed))
            }
        }
        return care
    }

    /// Returns as many of `names` as fit into `nameBytes`. If any names are left out, a last entry such as
    /// "(3 more)" gives their number.
    public static func abridged(_ names: [String]) -> [String] {
        var bytes = 0
        let shown = names.prefix { name in
            bytes += name.utf8.count + 3
            return bytes <= nameBytes
        }
        return shown.count == names.count ? names : shown + ["(\(names.count - shown.count) more)"]
    }
}

/// The primary's record of the slot list that it sends to the other members. Each change of the list gets a
/// new revision number.
struct SlotListPublisher: Sendable {
    /// The current slot list in the form that is sent; nil before the slots were first listed.
    private(set) var report: SlotReport?
    private(set) var revision: UInt64 = 0
    /// The latest revision that required new work from the standbys, for example because a slot was added. A
    /// standby's claim to have copies of all slots counts only if the standby has received at least this
    /// revision.
    private(set) var requiredRevision: UInt64 = 0
    private var slots: [String: LogicalSlot] = [:]

    /// Makes `found` the list to send, with a new revision if the list has changed. The upper 32 bits of a
    /// revision hold the Raft term, so the lists of different primaries never have the same revision.
    mutating func tell(_ found: SlotReport, term: Term) {
        var next = found
        let carried = found.logical.prefix(PrimarySlotList.limit)
        let rest = found.logical.dropFirst(PrimarySlotList.limit).map(\.name)
        next.logical = Array(carried)
        next.uncarried = rest.isEmpty ? nil : PrimarySlotList.abridged(rest)
        next.revision = revision
        if next == report { return }
        revision = max(revision + 1, UInt64(term) << 32)
        next.revision = revision
        let hasNew = carried.contains { slot in
            slots[slot.name].map { !$0.isSame(as: slot) || $0.confirmed > slot.confirmed } ?? true
        }
        if hasNew || next.era != report?.era || next.uncarried != report?.uncarried {
            requiredRevision = revision
        }
        (report, slots) = (next, Array(carried).byName)
    }

    /// Makes `found`, the slots that the stopped primary has left on disk, the list to send.
    ///
    /// A query that ran during the shutdown may have seen later positions than those on disk. Each slot gets
    /// the later of the two positions, because standbys treat a slot that moves backwards as dropped and
    /// created again.
    mutating func publishFinal(_ found: SlotReport, term: Term) {
        var final = found
        for (index, slot) in found.logical.enumerated() where found.era == report?.era {
            guard let seen = slots[slot.name], seen.isSame(as: slot) else { continue }
            final.logical[index].confirmed = max(slot.confirmed, seen.confirmed)
        }
        tell(final, term: term)
    }
}

/// These properties pass the slot list from the primary to the other members. The list travels in the beacon,
/// which is the primary's status in each Raft heartbeat. Once every reachable member has the list, the beacon
/// contains only the list's revision.
extension Node {
    /// The slot report that a running primary puts into its heartbeats: the full list, or only its revision
    /// if every reachable member has the list. Nil until the slots have been listed.
    var slotReportForHeartbeat: SlotReport? {
        guard let own = slots.own, let whole = slots.telling.report else { return nil }
        guard !own.logical.isEmpty, let document else { return whole }
        let isKnown = document.members.allSatisfy { member in
            member.id == me || !isReachable(member.id)
                || peers.report(of: member.id)?.report.heardSlots == whole.revision
        }
        guard isKnown else { return whole }
        // The brief report has no `era`, which distinguishes it from an empty slot list.
        var brief = SlotReport(era: nil)
        (brief.revision, brief.oldestLog) = (whole.revision, whole.oldestLog)
        return brief
    }

    /// The slots as the primary's Postgres left them at its shutdown, for the last message of a switchover.
    /// Nil unless the primary has stopped and its slots were read.
    private var finalSlots: SlotReport? { slots.isFinal ? slots.telling.report : nil }

    /// The last slot list received from the primary, provided that a recent heartbeat confirms that the list
    /// is still current. Otherwise nil.
    var currentSlots: PrimarySlotList? {
        guard let told = freshBeacon?.slots, let list = slots.heard, told.revision == list.report.revision,
            told.revision != nil || told.era != nil
        else { return nil }
        return list
    }

    /// The former primary's slot list, which this standby applies when it is promoted. Slots that were
    /// created again at an earlier position are left out. Nil if no list was received, or if the local WAL is
    /// on another timeline than the list.
    var slotsToInherit: PrimarySlotList? {
        guard let list = slots.heard, list.timeline == postgres.report?.position?.timeline else { return nil }
        return list.without(slots.replaced)
    }

    /// Adds the leader's replication slots to its heartbeat, and names the standby that may restart to load
    /// or release slots.
    func addSlots(to beacon: inout PrimaryAnnouncement) {
        if writesAsPrimary {
            beacon.slots = slotReportForHeartbeat
            beacon.slotLoader = slotLoader
        }
        if servesStandbyCluster {
            beacon.slots = slots.own
            beacon.slotLoader = slotReleaser
        }
        if switchover.finalOnRelease != nil { beacon.slots = finalSlots }
    }
}

extension [LogicalSlot] {
    var byName: [String: LogicalSlot] { Dictionary(map { ($0.name, $0) }) { first, _ in first } }
}

extension LogicalSlot {
    /// Whether this slot and `other` would decode the same changes from a given position on: their name,
    /// database, plugin and options are equal.
    func isSame(as other: LogicalSlot) -> Bool {
        name == other.name && database == other.database && plugin == other.plugin
            && isTwoPhase == other.isTwoPhase && isFailover == other.isFailover
    }
}

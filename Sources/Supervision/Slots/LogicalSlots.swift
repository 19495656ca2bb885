/// A 32-bit Postgres transaction ID, such as the `catalog_xmin` of a replication slot. IDs wrap around, so an
/// ID counts as later than another if it is ahead by less than half of the 32-bit range.
public struct TransactionID: Hashable, Codable, Sendable, CustomStringConvertible {
    public var number: UInt32

    public init(_ number: UInt32) { self.number = number }

    public init?(_ text: String) {
        guard let number = UInt32(text) else { return nil }
        self.number = number
    }

    public func isAtLeast(_ other: TransactionID) -> Bool {
        Int32(bitPattern: number &- other.number) >= 0
    }

    public var description: String { String(number) }

    public init(from decoder: any Decoder) throws {
        number = try decoder.singleValueContainer().decode(UInt32.self)
    }

    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(number)
    }
}

/// The state of one logical replication slot, as Postgres reports it.
public struct LogicalSlot: Hashable, Codable, Sendable {
    public var name: String
    public var database: String
    public var plugin: String
    /// The slot's `confirmed_flush_lsn`. The consumer has confirmed all changes before this LSN.
    public var confirmed: LSN
    /// The slot's `catalog_xmin`. Decoding needs the catalog rows that are visible to this transaction and to
    /// later ones.
    public var catalogXmin: TransactionID
    /// Whether WAL that the slot needs was removed, so that no consumer can read from the slot any more.
    public var isLost: Bool
    /// On a standby: the state of this slot as the agent's copy of a slot on the primary. Nil for a slot that
    /// the agent does not manage.
    public var copy: SlotCopyState?
    /// Whether the slot has the `two_phase` option.
    public var isTwoPhase: Bool?
    /// Whether the slot has the `failover` option.
    public var isFailover: Bool?
    /// On a standby: whether the slot is marked as `synced`. Only Postgres's own slot synchronization can
    /// advance or drop a synced slot.
    public var isSynced: Bool?

    public init(
        name: String, database: String, plugin: String, confirmed: LSN, catalogXmin: TransactionID,
        isLost: Bool = false, copy: SlotCopyState? = nil
    ) {
        self.name = name
        self.database = database
        self.plugin = plugin
        self.confirmed = confirmed
        self.catalogXmin = catalogXmin
        self.isLost = isLost
        self.copy = copy
    }
}

/// What a standby records about its copy of one of the primary's logical slots.
public struct SlotCopyState: Hashable, Codable, Sendable {
    /// The run of the primary (see `SlotReport.era`) during which this copy was proven safe, meaning that
    /// vacuum cannot have removed catalog rows that the copy needs. Nil while the copy is not proven.
    public var provenIn: String?

    public init(provenIn: String?) { self.provenIn = provenIn }
}

/// A snapshot of the replication slots of one Postgres instance. The primary also sends this report to the
/// other members in its heartbeats.
public struct SlotReport: Hashable, Codable, Sendable {
    /// On a primary: an identifier that changes with each start of Postgres and with each new timeline. Only
    /// while it stays the same are the physical slots known to have retained catalog rows without a gap. Nil
    /// on a standby.
    public var era: String?
    /// On a primary: the `catalog_xmin` of each standby's physical slot.
    public var held: [RetainedCatalogXmin]
    public var logical: [LogicalSlot]
    /// On a primary: the LSN at which its oldest remaining WAL begins.
    public var oldestLog: LSN?
    /// On a standby: whether `sync_replication_slots` is on.
    public var syncsSlots: Bool?
    /// In a heartbeat: the version number of the slot list, which increases with each change of the list. A
    /// report without an `era` contains no slots, and only confirms that this version is still current.
    public var revision: UInt64?
    /// In a heartbeat from release 0.6: the slots that have the `failover` option, which that release keeps
    /// out of `logical`.
    public var failover: [LogicalSlot]?
    /// In a heartbeat: the names of the slots that standbys do not copy, because the primary has more than
    /// `PrimarySlotList.limit` slots. Nil if all slots are copied.
    public var uncarried: [String]?

    public init(era: String?, held: [RetainedCatalogXmin] = [], logical: [LogicalSlot] = []) {
        self.era = era
        self.held = held
        self.logical = logical
    }
}

/// The `catalog_xmin` of one physical slot on the primary. Vacuum keeps the catalog rows from this
/// transaction on, for the standby that uses the slot.
public struct RetainedCatalogXmin: Hashable, Codable, Sendable {
    public var slot: String
    public var xmin: TransactionID

    public init(slot: String, xmin: TransactionID) {
        self.slot = slot
        self.xmin = xmin
    }
}

/// The work for one run of the periodic maintenance of the local replication slots (protocol: Slots).
public struct SlotMaintenancePlan: Hashable, Codable, Sendable {
    /// A request to advance a standby's copy of a logical slot to the LSN `to`. The request names the slot's
    /// database, because advancing needs a session in that database.
    public struct SlotAdvance: Hashable, Codable, Sendable {
        public var slot: String
        public var database: String
        public var to: LSN
    }

    /// A request to set `SlotCopyState.provenIn` for one slot copy, which records the copy as proven safe or
    /// as unproven.
    public struct SlotProofUpdate: Hashable, Codable, Sendable {
        public var slot: String
        public var provenIn: String?

        public init(slot: String, provenIn: String?) {
            self.slot = slot
            self.provenIn = provenIn
        }
    }

    /// A standby that streams from the primary, identified by the name of its physical slot.
    public struct StandbySlot: Hashable, Codable, Sendable {
        public var slot: String
        public var mayLead: Bool
    }

    public var physical: [PhysicalSlotTarget]
    /// On the primary: the standbys that may be listed in `synchronized_standby_slots`.
    public var standbys: [StandbySlot] = []
    public var advance: [SlotAdvance] = []
    /// The names of the slot copies to drop, for example because the primary has dropped the original. A slot
    /// that is not one of the agent's copies is never dropped.
    public var drop: [String] = []
    public var marks: [SlotProofUpdate] = []
    /// Whether the standby turns `hot_standby_feedback` off for a moment, so that the primary accepts an
    /// older `catalog_xmin` from it.
    public var renewsFeedback = false
    /// Whether to retain or to release the WAL that may not be archived yet. Nil leaves the current
    /// retention, if any, unchanged.
    public var archiveHold: ArchiveWALRetention?
    /// Whether to report the LSN at which the oldest local WAL begins, as a primary does. It is set on the
    /// leader of a standby cluster, from which the other members stream.
    public var findsOldestWAL = false
    /// Whether this cluster was demoted, and follows a site that was its standby cluster. If so, the slot
    /// through which that site replicated is dropped, and Postgres's slot synchronization is turned off.
    public var isDemoted = false

    public init(_ physical: [PhysicalSlotTarget]) { self.physical = physical }
}

/// A request to copy the files of the named logical slots from the primary to this standby's disk. Postgres
/// loads the copies at its next start.
public struct SlotFetchPlan: Hashable, Codable, Sendable {
    public var source: Upstream
    public var slots: [String]
}

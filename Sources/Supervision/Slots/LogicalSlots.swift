/// A Postgres transaction ID. IDs wrap around: the later of two is less than half the range ahead.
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

/// A logical replication slot, as its Postgres reports it.
public struct LogicalSlot: Hashable, Codable, Sendable {
    public var name: String
    public var database: String
    public var plugin: String
    /// The consumer has confirmed everything before this LSN.
    public var confirmed: LSN
    /// Decoding needs the catalogs as this transaction saw them, and later ones.
    public var catalogXmin: TransactionID
    /// The slot's WAL was removed, so no consumer can read from it any more.
    public var isLost: Bool
    /// On a standby: set when the slot is a slot copy; nil for a slot that the agent does not manage.
    public var copy: SlotCopy?
    /// The slot's options; nil from an agent of release 0.2.
    public var isTwoPhase: Bool?
    public var isFailover: Bool?
    /// On a standby: only Postgres's slot synchronization can advance or drop it.
    public var isSynced: Bool?

    public init(
        name: String, database: String, plugin: String, confirmed: LSN, catalogXmin: TransactionID,
        isLost: Bool = false, copy: SlotCopy? = nil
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

/// What a standby knows of its copy of a slot.
public struct SlotCopy: Hashable, Codable, Sendable {
    /// The primary's era in which vacuum cannot have removed catalog rows that the slot copy needs; nil until
    /// that is certain.
    public var provenIn: String?

    public init(provenIn: String?) { self.provenIn = provenIn }
}

/// The slots of one Postgres at one moment.
public struct SlotReport: Hashable, Codable, Sendable {
    /// On a primary: changes with each start of Postgres and each timeline. Physical slots are known to have
    /// held catalog rows without a break only within one era. Nil on a standby.
    public var era: String?
    /// On a primary: the `catalog_xmin` of each standby's physical slot.
    public var held: [HeldCatalog]
    public var logical: [LogicalSlot]
    /// On a primary: where its oldest WAL begins; nil from an agent that does not report it.
    public var oldestLog: LSN?
    /// On a standby: `sync_replication_slots` is on.
    public var syncsSlots: Bool?
    /// In a beacon: grows with each change of the list. Without an era the beacon repeats only this.
    public var revision: UInt64?
    /// In a beacon: the failover slots. They are not in `logical`, as release 0.2 cannot carry them.
    public var failover: [LogicalSlot]?
    /// In a beacon: the names of the slots past `SlotList.limit`.
    public var uncarried: [String]?

    public init(era: String?, held: [HeldCatalog] = [], logical: [LogicalSlot] = []) {
        self.era = era
        self.held = held
        self.logical = logical
    }
}

public struct HeldCatalog: Hashable, Codable, Sendable {
    public var slot: String
    public var xmin: TransactionID

    public init(slot: String, xmin: TransactionID) {
        self.slot = slot
        self.xmin = xmin
    }
}

/// One round of maintenance of the local replication slots (protocol: Slots).
public struct SlotCare: Hashable, Codable, Sendable {
    /// How far to advance a slot copy. That takes a session in the slot's database.
    public struct Advance: Hashable, Codable, Sendable {
        public var slot: String
        public var database: String
        public var to: LSN
    }

    /// The proof to record for a slot copy.
    public struct Mark: Hashable, Codable, Sendable {
        public var slot: String
        public var provenIn: String?

        public init(slot: String, provenIn: String?) {
            self.slot = slot
            self.provenIn = provenIn
        }
    }

    /// A standby that streams, by its physical slot.
    public struct Standby: Hashable, Codable, Sendable {
        public var slot: String
        public var mayLead: Bool
    }

    public var physical: [SlotGoal]
    /// At the primary: the standbys that `synchronized_standby_slots` may name.
    public var standbys: [Standby] = []
    public var advance: [Advance] = []
    /// Slot copies to drop, such as those whose original is gone. A slot that is not a copy is never dropped.
    public var drop: [String] = []
    public var marks: [Mark] = []
    /// The standby withdraws its feedback for a moment, so that the primary accepts an older `catalog_xmin`.
    public var renewsFeedback = false
    /// Nil leaves the hold as it is, or absent.
    public var archiveHold: ArchiveHold?
    /// This standby leads a standby cluster, and tells where its WAL begins as a primary does.
    public var findsOldestWAL = false
    /// The source has followed this cluster before. Its slot of that time is dropped, and none is synced.
    public var isDemoted = false

    public init(_ physical: [SlotGoal]) { self.physical = physical }
}

/// The primary's slots to copy to this standby's disk. The next start of Postgres loads them.
public struct SlotFetchPlan: Hashable, Codable, Sendable {
    public var source: Upstream
    public var slots: [String]
}

internal import Platform
package import Supervision

/// The file in which Postgres keeps a slot (replication/slot.c, ReplicationSlotOnDisk), as far as versions 14
/// to 19 agree on it.
package struct SlotState {
    private(set) var bytes: [UInt8]
    package let name: String

    private static let magic: UInt64 = 0x105_1CA1
    /// The header holds magic, checksum, version and length. The slot's data follows.
    private static let headerBytes = 16
    private static let uncheckedBytes = 8
    private static let nameBytes = 64
    /// The first version of the file with the last two fields, which is that of Postgres 17.
    private static let versionWithFailover: UInt64 = 5

    private enum Field {
        static let checksum = 4..<8
        static let version = 8..<12
        static let database = 80..<84
        static let persistency = 84..<88
        static let restart = 96..<104
        static let confirmed = 112..<120
        static let synced = 193..<194
        static let failover = 194..<195
    }

    /// - Throws: for a file that Postgres would end over when it starts.
    init(_ bytes: [UInt8], from path: String) throws {
        self.bytes = bytes
        let nameField = bytes.dropFirst(Self.headerBytes).prefix(Self.nameBytes)
        name = String(decoding: nameField.prefix { $0 != 0 }, as: UTF8.self)
        guard bytes.count >= Field.failover.upperBound, self[0..<4] == Self.magic,
            self[12..<16] == UInt64(bytes.count - Self.headerBytes), self[Field.checksum] == checksum
        else {
            throw PostgresError.refused(
                "reading \(path)", "the file is damaged, or is not the state file of a replication slot")
        }
    }

    /// A logical slot is bound to a database, and a physical slot is not.
    package var isLogical: Bool { self[Field.database] != 0 }
    /// Postgres removes all others when it starts.
    var isPersistent: Bool { self[Field.persistency] == 0 }
    /// Decoding begins at this LSN, so the WAL from here on is needed.
    var restart: LSN { LSN(self[Field.restart]) }
    var confirmed: LSN { LSN(self[Field.confirmed]) }
    var isFailover: Bool { hasFailoverFields && self[Field.failover] != 0 }
    package var isSynced: Bool { hasFailoverFields && self[Field.synced] != 0 }

    func confirming(_ lsn: LSN) -> SlotState { setting(Field.confirmed, to: lsn.bytes) }

    func marked(synced: Bool) -> SlotState {
        hasFailoverFields ? setting(Field.synced, to: synced ? 1 : 0) : self
    }

    private var hasFailoverFields: Bool { self[Field.version] >= Self.versionWithFailover }
    private var checksum: UInt64 { UInt64(CRC32C.checksum(bytes[Self.uncheckedBytes...])) }

    private func setting(_ field: Range<Int>, to value: UInt64) -> SlotState {
        var state = self
        state[field] = value
        state[Field.checksum] = state.checksum
        return state
    }

    private subscript(field: Range<Int>) -> UInt64 {
        get { UInt64(littleEndianBytes: bytes[field]) }
        set { bytes.replaceSubrange(field, with: newValue.littleEndianBytes.prefix(field.count)) }
    }
}

/// The directories of a data directory in which slots lie.
package struct SlotFiles {
    let instance: PostgresInstance

    package init(instance: PostgresInstance) { self.instance = instance }

    /// Far above what a slot takes.
    private static let mostBytes = 4096

    private var directory: String { instance.data("pg_replslot") }
    private var snapshots: String { instance.data("pg_logical/snapshots") }
    /// This directory holds the slot copies that the next start loads.
    var fetched: String { instance.data(Self.fetchedName) }
    package static let fetchedName = "matriarch_slots"

    /// What Postgres will find when it starts.
    package func present() throws -> [SlotState] {
        try Files.list(directory).filter { !$0.hasSuffix(".tmp") }.compactMap { name in
            let path = "\(directory)/\(name)/state"
            guard Files.exists(path) else { return nil }
            let slot = try SlotState(Files.readAll(path, limit: Self.mostBytes), from: path)
            return slot.isPersistent ? slot : nil
        }
    }

    /// Replaces the state of an existing slot. Postgres must be stopped.
    func rewrite(_ slot: SlotState) throws {
        try Files.replaceDurably("\(directory)/\(slot.name)/state", slot.bytes)
    }

    /// A decoding that begins at `restart` takes what it knew there from this file.
    static func snapshotName(_ restart: LSN) -> String {
        restart.description.split(separator: "/").joined(separator: "-") + ".snap"
    }

    package func discardFetched() throws { try Files.removeTree(fetched) }

    func lay(_ slot: SlotState, snapshot: [UInt8]?) throws {
        try Files.makeDirectory(fetched)
        let path = "\(fetched)/\(slot.name)"
        try Files.makeDirectory(path)
        if let snapshot { try Files.replaceDurably("\(path)/snapshot", snapshot) }
        try Files.replaceDurably("\(path)/state", slot.bytes)
        try Files.syncDirectory(fetched)
    }

    func fetchedSlots() throws -> [SlotState] {
        guard Files.isDirectory(fetched) else { return [] }
        return try Files.list(fetched).map { name in
            let path = "\(fetched)/\(name)/state"
            return try SlotState(Files.readAll(path, limit: Self.mostBytes), from: path)
        }
    }

    /// Puts a fetched slot where Postgres finds it. Postgres must be stopped.
    func install(_ slot: SlotState) throws {
        let path = "\(fetched)/\(slot.name)"
        let snapshot = "\(snapshots)/\(Self.snapshotName(slot.restart))"
        if Files.exists("\(path)/snapshot"), !Files.exists(snapshot) {
            try Files.replaceDurably(
                snapshot, try Files.readAll("\(path)/snapshot", limit: FetchSlots.snapshotBytes))
        }
        // Postgres removes a directory of this name if the installation gets no further.
        let unfinished = "\(directory)/\(slot.name).tmp"
        try Files.removeTree(unfinished)
        try Files.makeDirectory(unfinished)
        try Files.replaceDurably("\(unfinished)/state", slot.bytes)
        // A temporary slot of that name may have left this behind.
        try Files.removeTree("\(directory)/\(slot.name)")
        try Files.renameDurably(unfinished, to: "\(directory)/\(slot.name)")
    }
}

/// Which of the slots here are copies of the primary's, and what is known of them.
///
/// It is kept where Postgres reads it as settings, so that what copies ask of a standby is in force exactly
/// while there are any: without its feedback the primary would clean away what they need.
package struct SlotRecord {
    package static let fileName = "matriarch_slots.conf"
    /// The era of slots that this very Postgres had as primary.
    static let formerPrimary = "former-primary"
    /// The era of slots that Postgres's slot synchronization created.
    static let synced = "synced"

    let instance: PostgresInstance
    package private(set) var copies: [String: SlotCopy] = [:]

    private var path: String { instance.data(Self.fileName) }

    package static func read(_ instance: PostgresInstance) throws -> SlotRecord {
        var record = SlotRecord(instance: instance)
        guard Files.exists(record.path) else { return record }
        for line in try Files.readText(record.path).split(separator: "\n") {
            let words = line.split(separator: " ").map(String.init)
            guard words.count >= 3, words[0] == "#", words[1] == "slot" else { continue }
            record.copies[words[2]] = SlotCopy(provenIn: words.count > 3 ? words[3] : nil)
        }
        return record
    }

    mutating func note(_ name: String, provenIn era: String?) { copies[name] = SlotCopy(provenIn: era) }
    mutating func keepOnly(_ names: [String]) { copies = copies.filter { names.contains($0.key) } }

    /// The slot copies whose catalogs are not known to be complete.
    var unproven: [String] { copies.filter { $0.value.provenIn == nil }.keys.sorted() }

    /// The file is written even when it is empty, because Postgres would log its absence at each reload.
    package func write() throws {
        var text = "# Written by matriarchd; do not edit this file. Copies of the primary's logical slots:\n"
        for (name, copy) in copies.sorted(by: { $0.key < $1.key }) {
            text += "# slot \(name)" + (copy.provenIn.map { " \($0)" } ?? "") + "\n"
        }
        if !copies.isEmpty { text += "hot_standby_feedback = on\n" }
        if Files.exists(instance.data(SettingOverrides.fileName)) {
            text += "include_if_exists '\(SettingOverrides.fileName)'\n"
        }
        try Files.replaceIfDifferent(path, text)
    }
}

internal import Platform
package import Supervision

/// The contents of the file `pg_replslot/NAME/state`, in which Postgres stores a replication slot
/// (`ReplicationSlotOnDisk` in replication/slot.c). This type accesses only the fields whose position does
/// not vary among Postgres 14 to 19.
package struct SlotState {
    private(set) var bytes: [UInt8]
    package let name: String

    private static let magic: UInt64 = 0x105_1CA1
    /// The size of the file's header, which holds the magic number, the checksum, the format version and the
    /// length. The slot's data follows the header.
    private static let headerBytes = 16
    private static let uncheckedBytes = 8
    private static let nameBytes = 64
    /// The first format version that has the fields `synced` and `failover`. Postgres 17 introduced it.
    private static let versionWithFailover: UInt64 = 5

    /// The byte ranges of the fields within the state file.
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

    /// Parses the contents of a state file.
    ///
    /// - Throws: An error if the size, the magic number or the checksum is wrong. Postgres would fail to
    ///   start with such a file.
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

    /// Whether the slot is logical. Only a logical slot has a database OID.
    package var isLogical: Bool { self[Field.database] != 0 }
    /// Whether the slot is persistent. Postgres removes temporary and ephemeral slots when it starts.
    var isPersistent: Bool { self[Field.persistency] == 0 }
    /// The slot's `restart_lsn`. Decoding begins at this LSN, so the slot needs all WAL from there on.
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

/// Reads and writes the files of replication slots in a data directory. It handles Postgres' own
/// `pg_replslot`, and the staging directory for slots that were fetched from the primary.
package struct SlotFiles {
    let instance: PostgresInstance

    package init(instance: PostgresInstance) { self.instance = instance }

    /// The size limit, in bytes, for reading a slot's state file. A real state file is much smaller.
    private static let mostBytes = 4096

    private var directory: String { instance.data("pg_replslot") }
    private var snapshots: String { instance.data("pg_logical/snapshots") }
    /// The path of the staging directory for slots that were fetched from the primary. The agent installs
    /// those slots before the next start of Postgres.
    var fetched: String { instance.data(Self.fetchedName) }
    package static let fetchedName = "matriarch_slots"

    /// Returns the persistent slots in `pg_replslot`, which are the slots that Postgres loads when it starts.
    package func present() throws -> [SlotState] {
        try Files.list(directory).filter { !$0.hasSuffix(".tmp") }.compactMap { name in
            let path = "\(directory)/\(name)/state"
            guard Files.exists(path) else { return nil }
            let slot = try SlotState(Files.readAll(path, limit: Self.mostBytes), from: path)
            return slot.isPersistent ? slot : nil
        }
    }

    /// Overwrites the state file of an existing slot. Postgres must be stopped.
    func rewrite(_ slot: SlotState) throws {
        try Files.replaceDurably("\(directory)/\(slot.name)/state", slot.bytes)
    }

    /// Returns the name of the file in `pg_logical/snapshots` from which logical decoding restores its
    /// snapshot when it begins at the LSN `restart`.
    static func snapshotName(_ restart: LSN) -> String {
        restart.description.split(separator: "/").joined(separator: "-") + ".snap"
    }

    package func discardFetched() throws { try Files.removeTree(fetched) }

    /// Stores a slot that was fetched from the primary, and its decoding snapshot, in the staging directory.
    func stageFetchedSlot(_ slot: SlotState, snapshot: [UInt8]?) throws {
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

    /// Copies a fetched slot from the staging directory into `pg_replslot`, and its snapshot into
    /// `pg_logical/snapshots`. Postgres must be stopped.
    func install(_ slot: SlotState) throws {
        let path = "\(fetched)/\(slot.name)"
        let snapshot = "\(snapshots)/\(Self.snapshotName(slot.restart))"
        if Files.exists("\(path)/snapshot"), !Files.exists(snapshot) {
            try Files.replaceDurably(
                snapshot, try Files.readAll("\(path)/snapshot", limit: FetchSlots.snapshotBytes))
        }
        // The slot is built in a directory with the suffix `.tmp`, which Postgres removes at its next start
        // if the agent is interrupted.
        let unfinished = "\(directory)/\(slot.name).tmp"
        try Files.removeTree(unfinished)
        try Files.makeDirectory(unfinished)
        try Files.replaceDurably("\(unfinished)/state", slot.bytes)
        // A temporary slot of the same name may have left its directory behind, which would block the rename.
        try Files.removeTree("\(directory)/\(slot.name)")
        try Files.renameDurably(unfinished, to: "\(directory)/\(slot.name)")
    }
}

/// The file `matriarch_slots.conf`, which records which local slots are copies of the primary's logical
/// slots. For each copy it also records whether the copy is *proven*, meaning that vacuum cannot have removed
/// catalog rows that the copy needs. A proof is valid for one *era*, which is one run of the primary's
/// Postgres on one timeline.
///
/// Postgres reads the file as a configuration file, and the records are comment lines in it. The file turns
/// `hot_standby_feedback` on exactly while there are copies. Without that feedback, the primary would vacuum
/// away catalog rows that the copies need.
package struct SlotCopyRegistry {
    package static let fileName = "matriarch_slots.conf"
    /// The special value of `SlotCopyState.provenIn` for slots that this Postgres had when it was the primary
    /// itself.
    static let formerPrimary = "former-primary"
    /// The special value of `SlotCopyState.provenIn` for slots that Postgres created through
    /// `sync_replication_slots`.
    static let synced = "synced"

    let instance: PostgresInstance
    package private(set) var copies: [String: SlotCopyState] = [:]

    private var path: String { instance.data(Self.fileName) }

    package static func read(_ instance: PostgresInstance) throws -> SlotCopyRegistry {
        var record = SlotCopyRegistry(instance: instance)
        guard Files.exists(record.path) else { return record }
        for line in try Files.readText(record.path).split(separator: "\n") {
            let words = line.split(separator: " ").map(String.init)
            guard words.count >= 3, words[0] == "#", words[1] == "slot" else { continue }
            record.copies[words[2]] = SlotCopyState(provenIn: words.count > 3 ? words[3] : nil)
        }
        return record
    }

    mutating func note(_ name: String, provenIn era: String?) { copies[name] = SlotCopyState(provenIn: era) }
    mutating func keepOnly(_ names: [String]) { copies = copies.filter { names.contains($0.key) } }

    /// The names of the slot copies that are not proven safe: vacuum may have removed catalog rows that they
    /// need.
    var unproven: [String] { copies.filter { $0.value.provenIn == nil }.keys.sorted() }

    /// Saves the record. The file is written even if there are no slot copies, because Postgres would
    /// otherwise log the missing file at each reload.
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

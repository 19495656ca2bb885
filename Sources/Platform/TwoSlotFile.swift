internal import Glibc

/// Stores a small state on disk so that it survives a crash in the middle of a write. The state is written
/// alternately to two files, called slots: `state.a` and `state.b` in the given directory.
///
/// Each slot holds a magic string, a format version, a sequence number, a length, a CRC-32C and the payload.
/// The valid slot with the higher sequence number is the current state. `store` overwrites the other slot,
/// and flushes it to disk before returning. Slots are overwritten in place, so that a state of unchanged size
/// can be stored even on a full disk.
///
/// Corruption is reported and never repaired silently, because an agent that has lost its stored state, such
/// as its Raft vote, must not behave as if nothing was lost.
///
/// Only one thread of one process may use the files at a time. Lock the directory (`Files.lock`) to ensure
/// this.
public struct TwoSlotFile: Sendable {
    /// The result of reading both slots at startup.
    public enum LoadResult: Equatable, Sendable {
        /// Neither slot file exists, so no state was ever stored.
        case empty
        /// At least one slot is valid, and this is the newest valid payload. If the other slot is invalid,
        /// `damagedSlot` describes the problem. The cause is either disk corruption, or an interrupted write
        /// of a newer state that was never reported as stored.
        case loaded([UInt8], sequence: UInt64, damagedSlot: String?)
        /// No slot is valid, so the stored state is lost. The string describes the damage.
        case corrupt(String)
    }

    /// The maximum size of the payload, in bytes.
    public static let payloadLimit = 4 << 20
    private static let magic = Array("MTRSTATE".utf8)
    private static let format: UInt32 = 1
    private static let headerBytes = 32

    /// The result of reading one slot file.
    enum SlotContent {
        case missing
        case good(payload: [UInt8], sequence: UInt64)
        case bad(String)
    }

    private let paths: [String]
    /// The slot and the sequence number for the next `store`. The value is nil until `load` or `setAside`
    /// sets it, because writing without having read the slots could destroy the only valid one.
    private var next: (slot: Int, sequence: UInt64)?

    public init(directory: String) {
        paths = ["\(directory)/state.a", "\(directory)/state.b"]
    }

    /// Reads both slots. This method must be called before `store`.
    ///
    /// - Throws: A `SystemError` if an existing slot cannot be read, for example because of permissions or an
    ///   I/O error. The state is then unknown but not lost, so the caller should retry.
    public mutating func load() throws(SystemError) -> LoadResult {
        var slots: [SlotContent] = []
        for path in paths { slots.append(try Self.read(path)) }
        next = nil
        switch (slots[0], slots[1]) {
        case (.missing, .missing):
            next = (0, 1)
            return .empty
        case (.good(let payload, let sequence), .good(_, let other)) where sequence > other:
            next = (1, sequence + 1)
            return .loaded(payload, sequence: sequence, damagedSlot: nil)
        case (.good, .good(let payload, let sequence)):
            next = (0, sequence + 1)
            return .loaded(payload, sequence: sequence, damagedSlot: nil)
        case (.good(let payload, let sequence), let other):
            next = (1, sequence + 1)
            return .loaded(payload, sequence: sequence, damagedSlot: Self.damage(other))
        case (let other, .good(let payload, let sequence)):
            next = (0, sequence + 1)
            return .loaded(payload, sequence: sequence, damagedSlot: Self.damage(other))
        default:
            return .corrupt(slots.compactMap(Self.damage).joined(separator: "; "))
        }
    }

    /// The error from `access` if an existing slot file is not writable, or nil if all existing slots appear
    /// to be writable. No write is attempted.
    public var obstacle: SystemError? {
        for path in paths where Files.exists(path) && access(path, W_OK) != 0 {
            return SystemError(call: "access", code: errno, detail: path)
        }
        return nil
    }

    /// Stores a new state. When this method returns, the state is on disk and the next `load` finds it.
    ///
    /// If this method throws, a later `load` may find either the old or the new state. Only a successful
    /// `store` removes that uncertainty.
    public mutating func store(_ payload: [UInt8]) throws(SystemError) {
        guard let (slot, sequence) = next else {
            fatalError(
                "internal error (please report it): attempt to write the state file \(paths[0]), which is "
                    + "corrupt or has not been read yet")
        }
        if payload.count > Self.payloadLimit {
            throw SystemError(
                call: "store", code: EFBIG,
                detail: "the agent's state was not saved in \(paths[slot]), because it has "
                    + "\(payload.count) bytes and at most \(Self.payloadLimit) bytes fit")
        }
        try write(Self.encode(payload, sequence), to: paths[slot])
        next = (1 - slot, sequence + 1)
    }

    /// Abandons a corrupt state, so that `store` can start again from an empty state. The slot files are
    /// kept, renamed to `state.a.damaged` and `state.b.damaged`. Call this method only after an operator or
    /// the protocol has explicitly decided to give up the state.
    public mutating func setAside() throws(SystemError) {
        for path in paths where try Files.isPresent(path) {
            try system("rename", path) { rename(path, "\(path).damaged") }
        }
        try Files.syncDirectory(Files.directory(of: paths[0]))
        next = (0, 1)
    }

    /// Writes one slot. An existing slot is overwritten in place, because the other slot survives if the
    /// write is interrupted. A new slot is created atomically, because there may be no other slot to fall
    /// back on.
    private func write(_ bytes: [UInt8], to path: String) throws(SystemError) {
        guard try Files.isPresent(path) else { return try Files.replaceDurably(path, bytes, mode: 0o600) }
        let fd = try system("open", path) { open(path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW) }
        defer { close(fd) }
        try Files.writeFully(bytes[...], to: fd, path)
        try system("ftruncate", path) { ftruncate(fd, bytes.count) }
        try system("fsync", path) { fsync(fd) }
    }

    private static func damage(_ slot: SlotContent) -> String? {
        if case .bad(let reason) = slot { reason } else { nil }
    }

    static func encode(_ payload: [UInt8], _ sequence: UInt64) -> [UInt8] {
        var bytes = magic + format.littleEndianBytes
        bytes += [sequence, UInt64(payload.count)].flatMap(\.littleEndianBytes)
        bytes += CRC32C.checksum([bytes, payload].joined()).littleEndianBytes
        return bytes + payload
    }

    private static func read(_ path: String) throws(SystemError) -> SlotContent {
        let bytes: [UInt8]
        do {
            bytes = try Files.readAll(path, limit: headerBytes + payloadLimit)
        } catch {
            if error.code == ENOENT { return .missing }
            if error.code == EFBIG { return .bad("\(path): the file is too large for a state file") }
            throw error
        }
        return decode(bytes, of: path)
    }

    static func decode(_ bytes: [UInt8], of path: String) -> SlotContent {
        guard bytes.count >= headerBytes else {
            return .bad("\(path): only \(bytes.count) bytes, incompletely written")
        }
        guard bytes.starts(with: magic) else { return .bad("\(path): the file has no state file header") }
        let header = bytes[..<(headerBytes - 4)]
        let payload = bytes[headerBytes...]
        func number(_ field: Range<Int>) -> UInt64 { UInt64(littleEndianBytes: bytes[field]) }
        guard number(8..<12) == UInt64(format) else {
            return .bad(
                "\(path): the file is from another version of Matriarch, or is damaged. It has "
                    + "format \(number(8..<12)), but this program reads format \(format)")
        }
        guard number(20..<28) == UInt64(payload.count) else {
            return .bad(
                "\(path): the file was incompletely written: it has \(payload.count) bytes of data, "
                    + "but its header says \(number(20..<28))")
        }
        guard number(28..<32) == UInt64(CRC32C.checksum([header, payload].joined())) else {
            return .bad("\(path): checksum does not match; the file is incompletely written or damaged")
        }
        return .good(payload: Array(payload), sequence: number(12..<20))
    }
}

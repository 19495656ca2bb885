internal import Glibc
internal import Platform
internal import Postgres

/// Gives a cleanly shut down data directory a new system identifier, as pg_createsubscriber does. Postgres,
/// pgBackRest and the agents then refuse to mix this directory's WAL with that of the cluster from which it
/// was copied.
struct SystemIdentifierReplacer {
    private let instance: PostgresInstance

    init(_ instance: PostgresInstance) { self.instance = instance }

    private var controlFile: String { instance.data("global/pg_control") }
    private var marker: String { instance.data("matriarch.renaming") }

    /// Whether an earlier call of `replace` was interrupted. The control file and the WAL may then have
    /// different identifiers, so Postgres cannot start until `replace` has run again.
    var isBeingReplaced: Bool { Files.exists(marker) }

    /// Writes a new system identifier into the control file, resets the WAL, and returns the new identifier.
    func replace() throws -> UInt64 {
        let identifier = Self.fresh()
        guard let bytes = Self.control(try Files.readAll(controlFile, limit: 1 << 16), with: identifier)
        else {
            throw PostgresError.refused(
                controlFile, "the control file is damaged (its checksum is wrong): adopt another copy")
        }
        try Files.replaceDurably(marker, [])
        try Files.replaceDurably(controlFile, bytes, mode: try Files.mode(of: controlFile))
        // Every WAL segment contains the old identifier too, so the WAL is reset. After a clean shutdown, no
        // segment is needed for recovery.
        _ = try instance.run("pg_resetwal", ["-D", instance.dataDirectory], timeout: .seconds(3600))
        try Files.syncDirectory(instance.data("pg_wal"))
        try Files.removeDurably(marker)
        return identifier
    }

    /// Generates a system identifier from the current seconds, microseconds and process ID, as initdb does
    /// (xlog.c: BootStrapXLOG).
    private static func fresh() -> UInt64 {
        var now = timeval()
        gettimeofday(&now, nil)
        return UInt64(now.tv_sec) << 32 | UInt64(now.tv_usec) << 12 | UInt64(getpid() & 0xFFF)
    }

    /// Returns the contents of the control file `old` with the new identifier and a matching CRC. Returns nil
    /// if `old` has no valid CRC.
    ///
    /// In every Postgres version, the identifier is the first field, and the last field is the CRC of
    /// everything before it (pg_control.h). The length differs between versions, so the CRC's offset is found
    /// by searching.
    private static func control(_ old: [UInt8], with identifier: UInt64) -> [UInt8]? {
        func checksum(_ bytes: ArraySlice<UInt8>) -> [UInt8] {
            withUnsafeBytes(of: CRC32C.checksum(bytes), Array.init)
        }
        let places = stride(from: 16, through: min(old.count, 512) - 4, by: 4)
        guard let place = places.first(where: { checksum(old[..<$0])[...] == old[$0..<$0 + 4] }) else {
            return nil
        }
        var new = withUnsafeBytes(of: identifier, Array.init) + old[8...]
        new.replaceSubrange(place..<place + 4, with: checksum(new[..<place]))
        return new
    }
}

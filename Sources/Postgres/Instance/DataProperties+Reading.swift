internal import Glibc
internal import Platform
internal import Supervision

/// Reads the `DataProperties` of this machine's data, and of another member's.
extension DataProperties {
    private static let ownArchitecture: String? = {
        var names = utsname()
        guard uname(&names) == 0 else { return nil }
        return withUnsafeBytes(of: names.machine) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
    }()

    /// - Parameter checksums: `data_checksums`, or the control file's number for it. PostgreSQL 19 has
    /// further
    ///   values while it switches checksums on or off, and these count as unknown.
    init(ofLocalDataWith checksums: String?, segmentBytes: UInt64) {
        self.init(
            hasChecksums: Self.isOn(checksums), walSegmentBytes: segmentBytes,
            architecture: Self.ownArchitecture)
    }

    /// Asks a server that may be on another machine. SQL does not tell its architecture.
    init(askedOf session: Connection) throws(PostgresError) {
        let row = try session.query(
            "select current_setting('data_checksums'), bytes_per_wal_segment from pg_control_init()",
            until: .after(.seconds(15))
        ).first
        self.init(hasChecksums: Self.isOn(row?[0]), walSegmentBytes: row?[1].flatMap { UInt64($0) })
    }

    private static func isOn(_ checksums: String?) -> Bool? {
        checksums.flatMap { ["on": true, "1": true, "off": false, "0": false][$0] }
    }
}

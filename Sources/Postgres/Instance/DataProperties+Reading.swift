internal import Glibc
internal import Platform
internal import Supervision

/// Determines the `DataProperties` (checksums, WAL segment size and CPU architecture) of the local data
/// directory or of another server.
extension DataProperties {
    private static let ownArchitecture: String? = {
        var names = utsname()
        guard uname(&names) == 0 else { return nil }
        return withUnsafeBytes(of: names.machine) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
    }()

    /// Creates the properties of a data directory on this machine.
    ///
    /// - Parameter checksums: The value of `data_checksums`, or the checksum version from the control file.
    ///   PostgreSQL 19 has additional values while it is turning checksums on or off, and those values count
    ///   as unknown.
    init(ofLocalDataWith checksums: String?, segmentBytes: UInt64) {
        self.init(
            hasChecksums: Self.isOn(checksums), walSegmentBytes: segmentBytes,
            architecture: Self.ownArchitecture)
    }

    /// Queries the properties of a server that may be on another machine. The architecture stays unknown,
    /// because it is not available through SQL.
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

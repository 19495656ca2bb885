internal import FoundationEssentials

/// The PostgreSQL that laboratories and tests run: the major version that `PG_MAJOR` names, else the newest
/// of Debian's.
public struct PostgresInstallation: Sendable {
    private static let debian = "/usr/lib/postgresql"

    public let major: Int
    /// Where initdb, postgres and pg_ctl are.
    public let bin: String

    /// - Throws: when that version is not installed, with the command that fetches it.
    public static func chosen() throws -> PostgresInstallation {
        let environment = ProcessInfo.processInfo.environment
        guard let asked = environment["PG_MAJOR"], !asked.isEmpty else { return try newest() }
        guard let major = Int(asked) else {
            throw LabError("PG_MAJOR is '\(asked)'; it must be a major version of PostgreSQL, such as 18")
        }
        return try installed(major)
    }

    /// - Throws: when that version is not installed, with the command that fetches it.
    public static func installed(_ major: Int) throws -> PostgresInstallation {
        // Where scripts/fetch/postgres puts conda-forge's, for root and for other users.
        let stores = ["/var/cache", "\(ProcessInfo.processInfo.environment["HOME"] ?? "")/.cache"]
        let places =
            ["\(debian)/\(major)/bin"] + stores.map { "\($0)/matriarch-test/postgresql-\(major)/bin" }
        guard let bin = places.first(where: hasServer) else {
            throw LabError("PostgreSQL \(major) is not installed; run: scripts/fetch/postgres \(major)")
        }
        return PostgresInstallation(major: major, bin: bin)
    }

    private static func newest() throws -> PostgresInstallation {
        let majors = ((try? FileManager.default.contentsOfDirectory(atPath: debian)) ?? []).compactMap(
            Int.init)
        guard let major = majors.filter({ hasServer("\(debian)/\($0)/bin") }).max() else {
            throw LabError("no PostgreSQL is in \(debian)/*/bin; run: make deps")
        }
        return PostgresInstallation(major: major, bin: "\(debian)/\(major)/bin")
    }

    private static func hasServer(_ bin: String) -> Bool {
        FileManager.default.isExecutableFile(atPath: bin + "/postgres")
    }
}

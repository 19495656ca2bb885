internal import FoundationEssentials
internal import Glibc

/// One of the two minor versions of the chosen PostgreSQL that scripts/fetch/postgres-minors has unpacked.
public enum PostgresMinor: String, Sendable {
    case older, newer

    /// The directory that holds the packages' `usr`.
    ///
    /// - Throws: when it is not there, with the command that fetches it.
    func root() throws -> String {
        let major = try PostgresInstallation.chosen().major
        let program = "/usr/lib/postgresql/\(major)/bin/postgres"
        guard let path = Machine.fetched("postgresql-\(major)-minors/\(rawValue)\(program)") else {
            throw LabError(
                "two minor versions of PostgreSQL \(major) are needed; run: scripts/fetch/postgres-minors")
        }
        return String(path.dropLast(program.count))
    }

    /// As `server_version` begins: `15.18`.
    public func version() throws -> String {
        let major = try PostgresInstallation.chosen().major
        let said = try Tool.run([try root() + "/usr/lib/postgresql/\(major)/bin/postgres", "--version"])
        guard let number = said.firstMatch(of: #/\d+\.\d+/#) else { throw LabError("no version in: \(said)") }
        return String(number.0)
    }
}

/// The node's own installation of Postgres, in a cluster with `Options.ownPostgres`.
extension ClusterNode {
    /// Postgres finds its libraries and shared files relative to its program.
    var ownPostgresRoot: String { directory + "/postgresql" }

    /// Replaces programs and libraries as dpkg does: new files first, then a rename over each old one. A
    /// running Postgres is not restarted.
    ///
    /// - Parameter minor: `.older` takes the update back.
    public func installMinorUpdate(to minor: PostgresMinor = .newer) throws {
        guard installation.ownPostgresMajor != nil else {
            throw LabError("\(name) runs this machine's Postgres; make the cluster with ownPostgres")
        }
        let manager = FileManager.default
        let unpacked = ownPostgresRoot + ".dpkg-new"
        try Registry.whileOpen { _ = try Tool.run(["cp", "-a", try minor.root(), unpacked]) }
        for path in try manager.subpathsOfDirectory(atPath: unpacked).sorted() {
            let (new, target) = ("\(unpacked)/\(path)", "\(ownPostgresRoot)/\(path)")
            if try manager.attributesOfItem(atPath: new)[.type] as? FileAttributeType == .typeDirectory {
                try installation.machine.makeDirectory(target, mode: 0o755)
            } else if rename(new, target) != 0 {
                throw LabError("rename \(new): \(errorText())")
            }
        }
        try manager.removeItem(atPath: unpacked)
    }
}

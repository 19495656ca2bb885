internal import Platform
package import Supervision

/// A file in the agent's state directory that records where the Postgres binaries are after a major upgrade,
/// so that the operator does not have to edit `postgres_bin_directory` (docs/internals/upgrade.md: Files of
/// an upgrade).
///
/// The first line is the directory of the binaries. The second line is the value that
/// `postgres_bin_directory` had when the file was written. If the operator later changes that setting, the
/// setting takes precedence over the file.
public struct BinDirectoryRecord: Hashable, Sendable {
    fileprivate let path: String
    /// The current value of `postgres_bin_directory`. It is nil if the operator has not set it.
    private let setting: String?

    public init(stateDirectory: String, setting: String?) {
        (path, self.setting) = (stateDirectory + "/programs", setting)
    }

    var directory: String? {
        guard let text = try? Files.readText(path, limit: 16 << 10) else { return nil }
        let lines = text.split(separator: "\n").map(String.init)
        return setting == nil || setting == lines.dropFirst().first ? lines.first : nil
    }

    func write(_ directory: String) throws(SystemError) {
        try Files.makeDirectory(Files.directory(of: path))
        try Files.replaceDurably(path, Array("\(directory)\n\(setting ?? "")\n".utf8), mode: 0o644)
    }
}

extension PostgresInstance {
    /// Returns the directory with the binaries of the major version `programs.major`. If the operator gave a
    /// directory, only that directory is checked. Otherwise the search covers the sibling of the current bin
    /// directory and the usual package locations.
    ///
    /// - Parameter names: The names of the binaries that the directory must contain.
    package func find(
        _ programs: PostgresPrograms, needing names: [String] = ["postgres"],
        remedy: String =
            "install that version on this member, or give the directory of its programs with --bin-directory"
    ) throws -> String {
        let major = programs.major
        let beside = binDirectory.replacing(#/\d+/bin\/*$/#, with: "\(major)/bin")
        let packaged = ["/usr/lib/postgresql/\(major)/bin", "/usr/pgsql-\(major)/bin"]
        let usual = [beside] + packaged + [configuredBinDirectory]
        var refusals: [PostgresError] = []
        for directory in programs.directory.map({ [$0] }) ?? usual {
            var other = self
            other.binDirectory = directory
            let problem: String
            if let missing = names.map(other.program).first(where: { !Files.exists($0) }) {
                problem = "\(missing) is missing"
            } else {
                let found = try DataDirectory.binaryVersion(other)
                if found == String(major) { return directory }
                problem = "\(directory) has PostgreSQL \(found)"
            }
            refusals.append(.refused("looking for PostgreSQL \(major)", "\(problem): \(remedy)"))
        }
        throw refusals[0]
    }

    /// Returns a copy of this instance that uses the binaries of the major version `programs.major`.
    package func withPrograms(_ programs: PostgresPrograms) throws -> PostgresInstance {
        var other = self
        other.binDirectory = try find(programs)
        return other
    }

    /// Makes the agent use the same binaries as `other` from now on, replacing whatever an earlier upgrade
    /// recorded on this machine.
    public func keepPrograms(of other: PostgresInstance) throws {
        if binDirectory != other.binDirectory { try programsFile?.write(other.binDirectory) }
    }

    /// Removes the `BinDirectoryRecord` if this node has no data. The function is for a node that belongs to
    /// no cluster, where the binaries that an earlier cluster's upgrade recorded are no longer relevant.
    public func forgetProgramsOfRemovedData() throws {
        guard let path = programsFile?.path, Files.exists(path), DataDirectory.isAbsent(self),
            !Files.exists(adoptedDirectory)
        else { return }
        try Files.removeDurably(path)
    }

    /// Switches this member to another major version: writes `major` to PG_VERSION, and records `directory`
    /// as the location of the binaries. The data directory must be absent, or be marked as incomplete by
    /// `tornMarker`.
    func changeVersion(to major: Int, programs directory: String) throws {
        guard let programsFile else {
            throw PostgresError.refused(
                "changing to PostgreSQL \(major)",
                "internal error (please report it): there is no state directory to record the version in")
        }
        if !DataDirectory.isAbsent(self) {
            let mode = try Files.mode(of: dataDirectory) & 0o640
            try Files.replaceDurably(data("PG_VERSION"), Array("\(major)\n".utf8), mode: mode)
        }
        try programsFile.write(directory)
    }
}

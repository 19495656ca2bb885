internal import Platform
package import Supervision

/// The file in the state directory that names Postgres' programs after a major upgrade, so that nobody has to
/// edit `postgres_bin_directory` (docs/internals/upgrade.md: Files of an upgrade).
///
/// Its first line is the directory. Its second is the setting's value at that time: once the operator changes
/// the setting, the setting counts again.
public struct ProgramsFile: Hashable, Sendable {
    fileprivate let path: String
    /// Nil while the operator has not set `postgres_bin_directory`.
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
    /// Finds another major version's programs: where the operator said, or else beside the present ones.
    ///
    /// - Parameter names: the programs that must be there.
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

    /// The same instance with the programs of this major version.
    package func withPrograms(_ programs: PostgresPrograms) throws -> PostgresInstance {
        var other = self
        other.binDirectory = try find(programs)
        return other
    }

    /// Has the agent take these programs, whatever an earlier upgrade on this machine has recorded.
    public func keepPrograms(of other: PostgresInstance) throws {
        if binDirectory != other.binDirectory { try programsFile?.write(other.binDirectory) }
    }

    /// For a node that is in no cluster: without data, an earlier cluster's upgrade says nothing about it.
    public func forgetProgramsOfRemovedData() throws {
        guard let path = programsFile?.path, Files.exists(path), DataDirectory.isAbsent(self),
            !Files.exists(adoptedDirectory)
        else { return }
        try Files.removeDurably(path)
    }

    /// Gives a data directory that is absent or marked as torn another major version, and takes its programs.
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

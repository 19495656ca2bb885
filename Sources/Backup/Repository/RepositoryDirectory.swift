internal import Glibc
internal import Platform
internal import Postgres
internal import Supervision

/// Checks and creates the directory of a backup repository that is stored in a file system, as this member
/// sees it.
struct RepositoryDirectory {
    private let path: String

    init?(_ repository: BackupRepository) {
        guard repository.isDirectory else { return nil }
        path = repository.location
    }

    private func isBelow(_ directory: String) -> Bool {
        path.split(separator: "/").starts(with: directory.split(separator: "/"))
    }

    /// Throws if the repository's location is unsuitable: either the agent might delete the backups there, or
    /// the systemd units hide the location or make it read-only.
    func checkPlace(on instance: PostgresInstance) throws(BackupError) {
        let own = [instance.dataDirectory, instance.runtimeDirectory, instance.walDirectory]
        if let directory = own.compactMap(\.self).first(where: isBelow) {
            throw BackupError(
                "the repository is inside \(directory), whose contents the agent may delete: "
                    + "choose another location")
        }
        guard ChildProcess.ownEnvironment["MATRIARCH_UNITS"] == "separate" else { return }
        let advice = "choose a location such as /mnt/backups"
        if let directory = ["/tmp", "/var/tmp"].first(where: isBelow) {
            throw BackupError(
                "matriarchd.service uses a private \(directory) (systemd's PrivateTmp), which other "
                    + "processes can't see: \(advice)")
        }
        if let directory = ["/usr", "/etc", "/boot"].first(where: isBelow), access(path, W_OK) != 0 {
            throw BackupError(
                "\(directory) is read-only for Matriarch's services (systemd's ProtectSystem): \(advice)")
        }
    }

    /// The paths of the repository's directory and of all its parents, outermost first.
    private var chain: [String] {
        let parts = path.split(separator: "/")
        return parts.indices.map { "/" + parts[...$0].joined(separator: "/") }
    }

    /// Returns the directories that do not exist yet, and that a test of the repository would therefore
    /// create. They can include the repository's directory, its parents, and pgBackRest's `archive` and
    /// `backup` subdirectories.
    func absentParts() -> [String] {
        (chain + [path + "/archive", path + "/backup"]).filter { !Files.exists($0) }
    }

    func make() throws(BackupError) {
        if Files.exists(path), !Files.isDirectory(path) { throw BackupError("\(path) is not a directory") }
        do {
            for part in chain where !Files.exists(part) { try Files.makeDirectory(part, mode: 0o750) }
        } catch {
            let quoted = path.shellQuoted
            throw BackupError(
                "the agent's user can't create the directory (\(error.reason)); run as root on that member: "
                    + "install -d -m 750 -o \(geteuid()) -g \(getegid()) \(quoted)")
        }
    }

    /// Removes each of the given directories that is empty.
    ///
    /// - Parameter directories: The paths, with parents before their subdirectories.
    static func removeIfEmpty(_ directories: [String]) { for path in directories.reversed() { rmdir(path) } }
}

import Config
import Control
import FoundationEssentials
import Glibc
import Platform
import Synchronization

/// Tracks which disks hold this node's directories, and checks that those disks are mounted.
///
/// A directory on an unmounted disk looks empty, as on a new machine. To tell the two cases apart, the agent
/// records each directory's mount point in a `.disks` file on another disk. For an empty directory it also
/// consults /etc/fstab.
final class DiskMountCheck: Sendable {
    /// One of this node's directories, with the mount point of its disk.
    struct DirectoryMount: Hashable, Codable, Sendable {
        /// What the directory is for: the name of a setting such as `data_directory`, or `pg_wal`, or
        /// `tablespace`.
        var use: String
        var path: String
        /// The mount point of the directory's disk. It is nil if the directory is on the root file system, or
        /// on the same disk as the configuration file.
        var mount: String?
    }

    /// Describes a disk that is not mounted, and what the operator can do about it.
    struct MissingDisk: Hashable, Sendable {
        let reason: String
        let remedy: String

        var text: String { "\(reason); \(remedy)" }
    }

    /// The preferred directory for the `.disks` file. The package creates it, because the agent's systemd
    /// unit may not write to /etc.
    static let packagedDirectory = "/var/lib/matriarch-disks"

    private let configured: [DirectoryMount]
    private let data: String?
    private let configurationFile: String?
    /// The possible paths of the `.disks` file, in order of preference.
    private let files: [String]
    /// The directories and mount points that `record` saw last; nil before its first call.
    private let known = Mutex<[DirectoryMount]?>(nil)

    /// - Parameter directories: the directories in which the `.disks` file may be stored; nil for the default
    ///   directories.
    init(_ configuration: Configuration, file: String?, directories: [String]? = nil) {
        data = configuration.nodeKind == .data ? configuration.dataDirectory : nil
        let paths: [(use: String, path: String?)] = [
            ("data_directory", data), ("state_directory", configuration.stateDirectory),
            ("wal_directory", data == nil ? nil : configuration.walDirectory),
        ]
        configured = paths.compactMap { use, path in path.map { DirectoryMount(use: use, path: $0) } }
        var file = file ?? ConfigurationSources.standardPath
        if !file.hasPrefix("/") { file = FileManager.default.currentDirectoryPath + "/" + file }
        configurationFile = Files.exists(file) ? file : nil
        let usual = [Self.packagedDirectory, configurationFile.map(Files.directory(of:)), Self.home]
        let name = "matriarch-\(configuration.clusterName)-\(configuration.nodeName).disks"
        files = (directories ?? usual.compactMap { $0 }).map { "\($0)/\(name)" }
    }

    private static var home: String? { getpwuid(geteuid()).map { String(cString: $0.pointee.pw_dir) } }

    /// Returns the first disk that this node needs and that is not mounted, or nil if all are mounted.
    func missing() -> MissingDisk? {
        do {
            let places = places()
            // Accessing each directory first makes the automounter mount its disk.
            for place in places { _ = Files.exists(place.path + "/.") }
            return try missing(of: places, mounted: .mounted(), declared: .declared())
        } catch {
            return MissingDisk(
                reason: "the agent can't tell whether this node's disks are mounted: \(error)",
                remedy:
                    "make that file readable. If the error says that a .disks file is damaged, "
                    + "remove that .disks file"
            )
        }
    }

    func missing(of places: [DirectoryMount], mounted: MountTable, declared: MountTable) throws
        -> MissingDisk?
    {
        func told(_ place: DirectoryMount, _ mount: String, _ holds: String, way: String) -> MissingDisk {
            MissingDisk(
                reason: "no disk is mounted at \(mount), but \(place.use) '\(place.path)' \(holds)",
                remedy:
                    "mount that disk or a new one; this node then continues automatically. To continue "
                    + "without a separate disk at that path, \(way)"
            )
        }
        for file in files where Files.exists(file) {
            for place in try recorded(in: file, among: places) {
                guard let mount = place.mount, !mounted.points.contains(mount) else { continue }
                return told(place, mount, "was on a disk mounted there", way: "remove \(file)")
            }
        }
        for place in places where Self.isEmpty(place.path) {
            guard let mount = declared.point(holding: MountTable.resolved(place.path)),
                !mounted.points.contains(mount)
            else { continue }
            return told(
                place, mount, "needs that disk according to /etc/fstab",
                way: "remove the mount point from /etc/fstab")
        }
        return nil
    }

    /// Returns the configured directories, and the targets of the symbolic links for `pg_wal` and the
    /// tablespaces.
    func places() -> [DirectoryMount] {
        guard let data else { return configured }
        // If the data directory is missing or unreadable, it is treated as having no tablespaces.
        let tablespaces = (try? Files.list(data + "/pg_tblspc")) ?? []
        let links =
            [("pg_wal", data + "/pg_wal")] + tablespaces.map { ("tablespace", "\(data)/pg_tblspc/\($0)") }
        return configured
            + links.compactMap { use, link in
                Files.target(of: link).map { target in
                    let path = target.hasPrefix("/") ? target : Files.directory(of: link) + "/" + target
                    return DirectoryMount(use: use, path: path)
                }
            }
    }

    /// Returns the entries of a `.disks` file whose directories are among `places`. While the data directory
    /// is empty, all tablespace entries are returned too, because a clone will recreate those tablespaces.
    private func recorded(in file: String, among places: [DirectoryMount]) throws -> [DirectoryMount] {
        let bytes = try Files.readAll(file, limit: 1 << 20)
        guard let entries = JSON.read([DirectoryMount].self, from: bytes) else {
            throw StartError("\(file) is damaged")
        }
        let lacksData = data.map(Self.isEmpty) ?? false
        return entries.filter { entry in
            places.contains { $0.path == entry.path } || (lacksData && entry.use == "tablespace")
        }
    }

    private static func isEmpty(_ path: String) -> Bool {
        guard let names = try? Files.list(path) else { return !Files.isDirectory(path) }
        return names.allSatisfy { $0 == "lost+found" }
    }

    /// Writes the mount points to the `.disks` file when the agent starts, and whenever a directory has been
    /// added or dropped. A directory keeps its recorded mount point if its disk is unmounted while the agent
    /// runs. This function may block on a disk.
    func record(mounted: () throws -> MountTable = { try .mounted() }) {
        var places = places()
        let before = known.withLock { $0 }
        if let before {
            // The data directory is empty while a clone replaces it or its disk is unmounted. Its symbolic
            // links can't be read then, so the record stays as it is.
            if data.map(Self.isEmpty) ?? false { return }
            if before.map(\.path) == places.map(\.path) { return }
        }
        do {
            let table = try mounted()
            let always = configurationFile.flatMap { table.point(holding: MountTable.resolved($0)) }
            for index in places.indices {
                let mount = table.point(holding: MountTable.resolved(places[index].path))
                let earlier = before?.first { $0.path == places[index].path }
                places[index].mount = earlier?.mount ?? (mount == always ? nil : mount)
            }
            var entries = places
            for file in files where Files.exists(file) {
                entries += try recorded(in: file, among: []).filter { !entries.contains($0) }
            }
            try write(entries.filter { $0.mount != nil }, table)
        } catch {
            Log.warning(
                "the agent can't save its list of the disks that hold this node's directories "
                    + "(\(error)). If such a disk is not mounted later, the agent may notice that "
                    + "only if /etc/fstab lists the disk")
        }
        known.withLock { [places] in $0 = places }
    }

    private func write(_ entries: [DirectoryMount], _ table: MountTable) throws {
        let mounts = entries.compactMap(\.mount)
        let file = files.first { file in
            let directory = MountTable.resolved(Files.directory(of: file))
            return access(directory, W_OK) == 0 && !mounts.contains { $0 == table.point(holding: directory) }
        }
        if !entries.isEmpty {
            guard let file else {
                let directories = files.map(Files.directory(of:)).joined(separator: ", ")
                return Log.info(
                    "a missing mount may go unnoticed, because the agent has no place to save "
                        + "its list of this node's disks. Make one of \(directories) writable. That "
                        + "directory must not be on a disk that is mounted for this node's data, WAL, "
                        + "tablespaces or state"
                )
            }
            try Files.replaceDurably(file, try JSON.bytes(of: entries), mode: 0o644)
        }
        for other in files where Files.exists(other) && (entries.isEmpty || other != file) {
            try Files.removeDurably(other)
        }
    }
}

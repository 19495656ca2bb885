import Config
import Control
import FoundationEssentials
import Glibc
import Platform
import Synchronization

/// Which disks hold this node's directories, and whether they are mounted.
///
/// A directory whose disk is missing looks like that of a new machine. So the mount points are recorded on
/// another disk, and /etc/fstab speaks for the directories that are empty.
final class Disks: Sendable {
    struct Place: Hashable, Codable, Sendable {
        /// A setting's name, `pg_wal` or `tablespace`.
        var use: String
        var path: String
        /// Nil on the root disk, and on the disk of the configuration file.
        var mount: String?
    }

    struct Missing: Hashable, Sendable {
        let reason: String
        let remedy: String

        var text: String { "\(reason); \(remedy)" }
    }

    /// The package makes it: the agent's unit may not write in /etc.
    static let packagedDirectory = "/var/lib/matriarch-disks"

    private let configured: [Place]
    private let data: String?
    private let configurationFile: String?
    /// Where the record may be, the best place first.
    private let files: [String]
    /// What was recorded last; nil before the first time.
    private let known = Mutex<[Place]?>(nil)

    /// - Parameter directories: where the record may be, if not in the usual places.
    init(_ configuration: Configuration, file: String?, directories: [String]? = nil) {
        data = configuration.nodeKind == .data ? configuration.dataDirectory : nil
        let paths: [(use: String, path: String?)] = [
            ("data_directory", data), ("state_directory", configuration.stateDirectory),
            ("wal_directory", data == nil ? nil : configuration.walDirectory),
        ]
        configured = paths.compactMap { use, path in path.map { Place(use: use, path: $0) } }
        var file = file ?? ConfigurationSources.standardPath
        if !file.hasPrefix("/") { file = FileManager.default.currentDirectoryPath + "/" + file }
        configurationFile = Files.exists(file) ? file : nil
        let usual = [Self.packagedDirectory, configurationFile.map(Files.directory(of:)), Self.home]
        let name = "matriarch-\(configuration.clusterName)-\(configuration.nodeName).disks"
        files = (directories ?? usual.compactMap { $0 }).map { "\($0)/\(name)" }
    }

    private static var home: String? { getpwuid(geteuid()).map { String(cString: $0.pointee.pw_dir) } }

    /// The first disk that must be mounted before this node may act; nil when all are.
    func missing() -> Missing? {
        do {
            let places = places()
            // Looking into a directory sets an automount off.
            for place in places { _ = Files.exists(place.path + "/.") }
            return try missing(of: places, mounted: .mounted(), declared: .declared())
        } catch {
            return Missing(
                reason: "the agent can't tell whether this node's disks are mounted: \(error)",
                remedy:
                    "make that file readable. If the error says that a .disks file is damaged, "
                    + "remove that .disks file"
            )
        }
    }

    func missing(of places: [Place], mounted: MountTable, declared: MountTable) throws -> Missing? {
        func told(_ place: Place, _ mount: String, _ holds: String, way: String) -> Missing {
            Missing(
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

    /// The configured directories, and those that the data directory links to.
    func places() -> [Place] {
        guard let data else { return configured }
        // A data directory that is absent or unreadable names no tablespaces.
        let tablespaces = (try? Files.list(data + "/pg_tblspc")) ?? []
        let links =
            [("pg_wal", data + "/pg_wal")] + tablespaces.map { ("tablespace", "\(data)/pg_tblspc/\($0)") }
        return configured
            + links.compactMap { use, link in
                Files.target(of: link).map { target in
                    let path = target.hasPrefix("/") ? target : Files.directory(of: link) + "/" + target
                    return Place(use: use, path: path)
                }
            }
    }

    /// The entries that still matter. Without data that includes the tablespaces, which a clone brings back.
    private func recorded(in file: String, among places: [Place]) throws -> [Place] {
        let bytes = try Files.readAll(file, limit: 1 << 20)
        guard let entries = JSON.read([Place].self, from: bytes) else {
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

    /// Records the mount points when the agent starts, and when a directory is added or dropped. A directory
    /// keeps its entry when its disk is unmounted under the running agent. It may wait for a disk.
    func record(mounted: () throws -> MountTable = { try .mounted() }) {
        var places = places()
        let before = known.withLock { $0 }
        if let before {
            // The links are out of sight while the data is replaced, or its disk is gone.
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

    private func write(_ entries: [Place], _ table: MountTable) throws {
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

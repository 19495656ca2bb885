internal import Glibc
internal import Platform

/// A snapshot of how much space tables, WAL, temporary files, logs and other files use on one file system.
struct DiskContents {
    enum Kind: String, CaseIterable {
        case tables = "tables and indexes"
        case wal = "WAL"
        case temporary = "temporary files"
        case kept = "kept old directories"
        case log = "log files"
        case other = "other files"
    }

    /// Identifies the files of one table or index by the OID of its tablespace, the OID of its database, and
    /// its filenode number. The default tablespace is given as "0".
    struct Relation: Hashable {
        let tablespace: String
        let database: String
        let file: String
    }

    let takenAt = BootClock.now()
    private(set) var bytes: [Kind: Int64] = [:]
    private(set) var relations: [Relation: Int64] = [:]
    /// The paths of the old data directories on this file system that the agent has kept, such as the data
    /// from before a clone.
    private(set) var kept: [String] = []
    /// The paths of the log files and log directories on this file system, the largest first.
    private(set) var logs: [String] = []
    private var device: dev_t?

    /// The number of bytes that removing the member's current data would free on this file system.
    var dataBytes: UInt64 { UInt64([.tables, .wal, .temporary].reduce(0) { $0 + (bytes[$1] ?? 0) }) }

    /// Measures the file system that contains `path`. Postgres creates and removes files during the scan, so
    /// an unreadable file is not an error. Its space is counted as `Kind.other`.
    ///
    /// - Parameter logs: The absolute paths of the log files and log directories. None may contain another.
    init(of instance: PostgresInstance, onDiskOf path: String, logs: [String] = []) {
        device = Self.status(of: path + "/.")?.st_dev
        addDatabases(in: instance.data("base"), tablespace: "0")
        for space in (try? Tablespace.linked(from: instance.dataDirectory)) ?? [] {
            for name in (try? Tablespace.contents(space.path, version: "\(instance.version.major)")) ?? [] {
                addDatabases(in: "\(space.path)/\(name)", tablespace: space.oid)
            }
        }
        bytes[.wal] = size(of: instance.data("pg_wal/."))
        for directory in [instance.previousDirectory, instance.divergedDirectory] {
            let size = size(of: directory)
            bytes[.kept, default: 0] += size
            if size > 0 { kept.append(directory) }
        }
        let sizes = logs.map { (path: $0, bytes: size(of: $0)) }.filter { $0.bytes > 0 }
        bytes[.log] = sizes.reduce(0) { $0 + $1.bytes }
        self.logs = sizes.sorted { $0.bytes > $1.bytes }.map(\.path)
        let used = Int64(clamping: (try? Files.space(at: path).used) ?? 0)
        bytes[.other] = max(0, used - bytes.values.reduce(0, +))
    }

    private mutating func addDatabases(in directory: String, tablespace: String) {
        for database in (try? Files.list(directory)) ?? [] {
            let path = "\(directory)/\(database)"
            guard database != "pgsql_tmp" else {
                let size = size(of: path)
                bytes[.temporary, default: 0] += size
                continue
            }
            for name in (try? Files.list(path)) ?? [] {
                let (size, file) = (size(of: "\(path)/\(name)"), String(name.prefix(while: \.isNumber)))
                bytes[name.hasPrefix("t") ? .temporary : .tables, default: 0] += size
                guard !file.isEmpty, size > 0 else { continue }
                relations[Relation(tablespace: tablespace, database: database, file: file), default: 0] +=
                    size
            }
        }
    }

    /// Returns the disk space, in bytes, of the file or the directory tree at `path`. Symbolic links are not
    /// followed, and files on other file systems are not counted.
    private func size(of path: String) -> Int64 {
        guard let status = Self.status(of: path), status.st_dev == device else { return 0 }
        let names = status.st_mode & S_IFMT == S_IFDIR ? (try? Files.list(path)) ?? [] : []
        return names.reduce(Int64(status.st_blocks) * 512) { $0 + size(of: "\(path)/\($1)") }
    }

    private static func status(of path: String) -> stat? {
        var status = stat()
        return lstat(path, &status) == 0 ? status : nil
    }
}

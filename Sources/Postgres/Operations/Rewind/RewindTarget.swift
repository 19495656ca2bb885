internal import Platform
internal import Supervision

/// The temporary directory that pg_rewind uses as its target. It holds only Postgres's own files, because
/// pg_rewind overwrites or removes every file that it finds, and fails on files that it has no permission to
/// change.
///
/// The directory is inside the data directory. `pg_wal` and each tablespace get a subdirectory of the same
/// name. So files are only renamed and never copied, whichever disk they are on.
package struct RewindTarget {
    package static let name = "matriarch.rewinding"

    let instance: PostgresInstance

    package var path: String { instance.data(Self.name) }
    private var walRoom: String { instance.data("pg_wal/" + Self.name) }
    private var keptRoom: String { walRoom + "/kept" }
    /// The directory of the WAL that must survive pg_rewind. It holds hard links to the segments from before
    /// the point of divergence, and the segments that `WALPrefetch` has fetched.
    var keptWAL: WALDirectory { WALDirectory(keptRoom) }

    /// Prepares the directory for `pg_rewind --dry-run`, which needs only the control file and the WAL. The
    /// member's data is not changed.
    func prepareDryRun() throws {
        try makeEmpty()
        try Files.makeDirectory(path + "/global")
        try Files.copyDurably(instance.data("global/pg_control"), to: path + "/global/pg_control")
        try linkWAL(into: walRoom + "/pg_wal") {
            WALNames.timeline(ofSegment: $0) != nil || WALNames.timeline(ofHistory: $0) != nil
        }
    }

    /// Prepares the directory for the real run of pg_rewind. The data is moved in later, by
    /// `withDataMovedIn`.
    ///
    /// pg_rewind removes the local WAL, although replay must start in that WAL. So the segments before
    /// `fork`, where the timelines diverged, are preserved in `keptWAL`.
    func prepare(keepingWALBefore fork: LSN, segmentBytes: UInt64) throws {
        try makeEmpty()
        for directory in [keptRoom, keptWAL.path] { try Files.makeDirectory(directory) }
        try linkWAL(into: keptWAL.path) { name in
            WALNames.segment(name, segmentBytes: segmentBytes).map { $0.number < fork.bytes / segmentBytes }
                ?? false
        }
    }

    /// Moves Postgres's files into this directory, calls `rewind`, and moves the files back. If any of these
    /// steps fails, the data is unusable.
    func withDataMovedIn(to rewind: () throws -> Void) throws {
        let version = try DataDirectory.version(instance)
        let links = try PostgresFiles.names(in: instance.data("pg_tblspc"), as: "pg_tblspc").compactMap {
            oid in
            try Files.targetIfLink(instance.data("pg_tblspc/" + oid)).map { (oid: oid, target: $0) }
        }
        let spaces = links.map { link in
            let isAbsolute = link.target.hasPrefix("/")
            return Tablespace(
                oid: link.oid, path: isAbsolute ? link.target : instance.data("pg_tblspc/" + link.target))
        }
        try PostgresFiles.move(from: instance.dataDirectory, to: path)
        for space in spaces {
            try Files.makeDirectory(space.rewinding)
            try Tablespace.moveContents(of: space.path, to: space.rewinding, version: version)
            try space.relink(in: path, to: space.rewinding)
        }
        try rewind()
        for (space, link) in zip(spaces, links) {
            try Tablespace.moveContents(of: space.rewinding, to: space.path, version: version)
            try Files.removeTree(space.rewinding)
            // pg_rewind removes the link of a tablespace that the source does not have.
            if try Files.isPresent("\(path)/pg_tblspc/\(space.oid)") {
                try space.relink(in: path, to: link.target)
            }
        }
        try PostgresFiles.move(from: path, to: instance.dataDirectory)
    }

    /// Replaces all segments in `pg_wal` with the segments from `keptWAL` whose number is below `last`. The
    /// existing segments must go, because newer versions of pg_rewind keep the segment in which the timelines
    /// diverged, and that segment ends with diverged WAL.
    func returnKeptWAL(before last: UInt64, segmentBytes: UInt64) throws {
        for name in try Files.list(instance.data("pg_wal")) where WALNames.timeline(ofSegment: name) != nil {
            try Files.removeDurably(instance.data("pg_wal/" + name))
        }
        for name in try Files.list(keptWAL.path) {
            let file = "\(keptWAL.path)/\(name)"
            guard let segment = WALNames.segment(name, segmentBytes: segmentBytes), segment.number < last,
                Files.size(of: file) == segmentBytes
            else { continue }
            try Files.move(file, to: instance.data("pg_wal/" + name))
        }
        try Files.syncDirectory(instance.data("pg_wal"))
    }

    /// Removes the directory and its content. This must not be called while `withDataMovedIn` runs; at any
    /// other time the content is not needed.
    package func remove() throws {
        for space in try Tablespace.linked(from: path) { try Files.removeTree(space.rewinding) }
        try Files.removeTree(walRoom)
        try Files.removeTree(path)
    }

    private func makeEmpty() throws {
        try remove()
        // pg_rewind gives the group access to new files if it has access to this directory.
        try Files.makeDirectory(path, mode: try Files.mode(of: instance.dataDirectory))
        try Files.copyDurably(instance.data("PG_VERSION"), to: path + "/PG_VERSION")
        for directory in [walRoom, walRoom + "/pg_wal"] { try Files.makeDirectory(directory) }
        try Files.replaceLink(path + "/pg_wal", to: walRoom + "/pg_wal")
    }

    private func linkWAL(into directory: String, where isWanted: (String) -> Bool) throws {
        for name in try PostgresFiles.names(in: instance.data("pg_wal"), as: "pg_wal") where isWanted(name) {
            try Files.link(instance.data("pg_wal/" + name), to: "\(directory)/\(name)")
        }
    }
}

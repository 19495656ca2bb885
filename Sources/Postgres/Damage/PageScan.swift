internal import Glibc
internal import Platform
internal import Supervision

/// Reads the relation files of a running Postgres and verifies the checksums of their pages. Each call of
/// `advance` works until a deadline, and the next call continues from the same page.
struct PageScan {
    /// The values from the running Postgres that are needed to verify page checksums.
    struct ChecksumParameters {
        let pageBytes: Int
        let pagesInFile: UInt32
        /// The range of WAL from the redo point of the last checkpoint to the current LSN. A page that was
        /// changed in this range may be torn on disk by a base backup or a crash, although it is intact in
        /// shared buffers.
        let recent: ClosedRange<LSN>

        /// Queries the values from Postgres. Returns nil if data checksums are turned off.
        init?(_ session: Connection, until deadline: Deadline) throws(PostgresError) {
            let question = """
                select current_setting('block_size'), blocks_per_segment, redo_lsn,
                       case when pg_is_in_recovery() then pg_last_wal_replay_lsn()
                            else pg_current_wal_insert_lsn() end
                from pg_control_init(), pg_control_checkpoint() where current_setting('data_checksums') = 'on'
                """
            guard let row = try session.query(question, until: deadline).first?.map({ $0 ?? "" }) else {
                return nil
            }
            guard let bytes = Int(row[0]), let pages = UInt32(row[1]), let redo = LSN(row[2]),
                let end = LSN(row[3])
            else {
                throw .refused(
                    "preparing to verify page checksums",
                    "Postgres returned an empty or invalid value (block size '\(row[0])', blocks per "
                        + "segment '\(row[1])', redo LSN '\(row[2])', current LSN '\(row[3])')")
            }
            // A page's LSN is the end of the last WAL record that changed the page. A page whose LSN equals
            // the redo point was therefore changed before the checkpoint.
            let first = LSN(redo.bytes + 1)
            (pageBytes, pagesInFile, recent) = (bytes, pages, first...max(first, end))
        }
    }

    private static let pagesAtOnce = 128
    /// The delay before a page with a wrong checksum is read again. The first read may have overlapped with a
    /// write, so the page counts as damaged only if the second read returns the same bytes.
    private static let writeTime = Duration.milliseconds(100)

    private let instance: PostgresInstance
    private let layout: ChecksumParameters
    /// Whether to skip pages whose LSN is in `ChecksumParameters.recent`, because they may only be torn.
    /// Pages are never skipped in a file that is already known to be damaged.
    private let sparesRecent: Bool
    private var directories: [String]
    private var files: [RelationFile]
    /// The number of the next page to check in the current file, which is the last element of `files`.
    private var page: UInt32 = 0

    init(
        directories: [String] = [], files: [RelationFile] = [], _ layout: ChecksumParameters,
        sparesRecent: Bool,
        at instance: PostgresInstance
    ) {
        (self.directories, self.files, self.layout) = (directories, files, layout)
        (self.sparesRecent, self.instance) = (sparesRecent, instance)
    }

    var isDone: Bool { directories.isEmpty && files.isEmpty }

    /// Continues the scan until it is complete or the deadline passes.
    ///
    /// - Parameter damaged: The first damaged page of each file, keyed by path. When the scan finishes a
    ///   file, it sets or removes that file's entry.
    mutating func advance(_ damaged: inout [String: UInt32], until deadline: Deadline) throws {
        while !isDone, !deadline.isPast {
            guard let file = files.last else {
                let directory = directories[0]
                files = try Files.listIfPresent(instance.data(directory)).compactMap {
                    RelationFile("\(directory)/\($0)")
                }
                directories.removeFirst()
                continue
            }
            let found = try check(
                file, from: page, count: Self.pagesAtOnce,
                sparesRecent: sparesRecent && damaged[file.path] == nil)
            if found.damaged == nil, !found.isAtEnd {
                page += UInt32(Self.pagesAtOnce)
            } else {
                (damaged[file.path], page) = (found.damaged, 0)
                files.removeLast()
            }
        }
    }

    func isDamaged(_ page: UInt32, of file: RelationFile) throws -> Bool {
        try check(file, from: page, count: 1, sparesRecent: false).damaged != nil
    }

    private func check(_ file: RelationFile, from first: UInt32, count: Int, sparesRecent: Bool) throws -> (
        damaged: UInt32?, isAtEnd: Bool
    ) {
        let (path, size) = (instance.data(file.path), layout.pageBytes)
        do throws(SystemError) {
            let bytes = try Files.read(path, at: UInt64(first) * UInt64(size), count: count * size)
            for index in 0..<bytes.count / size {
                let (number, page) = (first + UInt32(index), bytes.dropFirst(index * size).prefix(size))
                if PageChecksum.hasValidChecksum(
                    for: page, block: file.segment &* layout.pagesInFile &+ number)
                {
                    continue
                }
                if sparesRecent, layout.recent.contains(Self.position(of: page)) { continue }
                Deadline.pause(Self.writeTime)
                if try Files.read(path, at: UInt64(number) * UInt64(size), count: size)[...] == page {
                    return (number, false)
                }
            }
            return (nil, bytes.count < count * size)
        } catch {
            if error.code == ENOENT { return (nil, true) }
            if error.code == EIO { return (first, false) }
            throw error
        }
    }

    /// Returns the LSN in the page's header (`pd_lsn`). Postgres stores the high 32 bits first, and then the
    /// low 32 bits.
    private static func position(of page: ArraySlice<UInt8>) -> LSN {
        LSN(
            UInt64(littleEndianBytes: page.prefix(4)) << 32
                | UInt64(littleEndianBytes: page.dropFirst(4).prefix(4)))
    }
}

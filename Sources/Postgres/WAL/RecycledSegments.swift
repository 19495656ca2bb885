internal import Glibc
internal import Platform
internal import Supervision

/// Removes a standby's recycled WAL segments just before its promotion. Postgres would otherwise remove them
/// during the promotion, while clients wait (docs/internals/failover.md: Promotion).
struct RecycledSegments {
    let wal: WALDirectory

    /// The number of segments after the end of the WAL that are kept. Postgres reuses up to ten segments for
    /// the new timeline, and the WAL may extend into one more segment before those ten.
    private static let reused: UInt64 = 11
    /// How long freeing the disk blocks of the removed segments is postponed. By then, the clients that
    /// waited for the promotion have logged in.
    private static let freeingDelay = Duration.seconds(3)

    /// Unlinks the recycled segments beyond `end`, the end of the WAL of a standby that has stopped receiving
    /// WAL. Their disk blocks are freed later, on another thread.
    func discard(after end: WALPosition) throws {
        let names = try Files.list(wal.path).filter { WALNames.timeline(ofSegment: $0) == end.timeline }
        guard names.count > Self.reused, let last = names.max(),
            let size = Files.size(of: "\(wal.path)/\(last)"),
            size.nonzeroBitCount == 1, size <= 1 << 30,
            // If the disk is nearly full, the removal is left to Postgres, which frees the blocks at once.
            try SparseSegments.fit(in: wal)
        else { return }
        var mappings: [UInt] = []
        defer { Self.free(mappings) }
        for name in names {
            let path = "\(wal.path)/\(name)"
            guard let number = WALNames.segment(name, segmentBytes: size)?.number,
                number > end.lsn.bytes / size + Self.reused, Files.size(of: path) == size,
                // A recycled segment still has its old, lower LSN in `xlp_pageaddr` of its first page.
                UInt64(littleEndianBytes: try Files.read(path, at: 8, count: 8)) < end.lsn.bytes
            else { continue }
            mappings.append(try Self.map(path))
            guard unlink(path) == 0 else { throw SystemError(call: "unlink", code: errno, detail: path) }
        }
    }

    /// Maps the file into memory, and returns the address of the mapping. Like an open file descriptor, a
    /// mapping keeps the blocks of an unlinked file allocated, but thousands of mappings do not exhaust the
    /// limit on open files.
    private static func map(_ path: String) throws(SystemError) -> UInt {
        let file = open(path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { throw SystemError(call: "open", code: errno, detail: path) }
        defer { close(file) }
        let address = mmap(nil, 1, PROT_NONE, MAP_SHARED, file, 0)
        guard address != MAP_FAILED else { throw SystemError(call: "mmap", code: errno, detail: path) }
        // Child processes must not inherit the mapping. A child that held the last reference to the file
        // would free its blocks while the agent is waiting for that child to start.
        madvise(address, 1, MADV_DONTFORK)
        return UInt(bitPattern: address)
    }

    private static func free(_ mappings: [UInt]) {
        if mappings.isEmpty { return }
        let unmap: @Sendable () -> Void = {
            for address in mappings { munmap(UnsafeMutableRawPointer(bitPattern: address), 1) }
        }
        do {
            try Thread.start(name: "free-segments") {
                Deadline.pause(freeingDelay)
                unmap()
            }.detach()
        } catch { unmap() }
    }
}

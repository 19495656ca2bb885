internal import Glibc
internal import Platform
internal import Supervision

/// Takes the removal of recycled segments out of a promotion (docs/internals/failover.md: Promotion).
struct RecycledSegments {
    let wal: WALDirectory

    /// Postgres reuses up to ten for the new timeline, and the WAL may reach into the one before them.
    private static let reused: UInt64 = 11
    /// By then the clients that were held have logged in.
    private static let freeingDelay = Duration.seconds(3)

    /// Unlinks those beyond the WAL of a frozen standby. Their blocks are freed later, on another thread.
    func discard(after end: Position) throws {
        let names = try Files.list(wal.path).filter { WALNames.timeline(ofSegment: $0) == end.timeline }
        guard names.count > Self.reused, let last = names.max(),
            let size = Files.size(of: "\(wal.path)/\(last)"),
            size.nonzeroBitCount == 1, size <= 1 << 30,
            // A disk that is nearly full needs the blocks at once.
            try SparseSegments.fit(in: wal)
        else { return }
        var mappings: [UInt] = []
        defer { Self.free(mappings) }
        for name in names {
            let path = "\(wal.path)/\(name)"
            guard let number = WALNames.segment(name, segmentBytes: size)?.number,
                number > end.lsn.bytes / size + Self.reused, Files.size(of: path) == size,
                // xlp_pageaddr: a recycled segment has a former address.
                UInt64(littleEndianBytes: try Files.read(path, at: 8, count: 8)) < end.lsn.bytes
            else { continue }
            mappings.append(try Self.map(path))
            guard unlink(path) == 0 else { throw SystemError(call: "unlink", code: errno, detail: path) }
        }
    }

    /// A mapping keeps a file's blocks as a descriptor would, and thousands of them meet no limit.
    private static func map(_ path: String) throws(SystemError) -> UInt {
        let file = open(path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { throw SystemError(call: "open", code: errno, detail: path) }
        defer { close(file) }
        let address = mmap(nil, 1, PROT_NONE, MAP_SHARED, file, 0)
        guard address != MAP_FAILED else { throw SystemError(call: "mmap", code: errno, detail: path) }
        // A child that held the last one would free the blocks while the agent waits for its start.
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

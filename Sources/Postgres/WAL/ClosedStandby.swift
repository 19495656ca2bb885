package import Platform
package import Supervision

/// A standby that refuses connections until it has received more WAL.
///
/// Started while a transaction with more than 64 subtransactions was under way, Postgres does not know which
/// transactions to show, and waits for a record that tells (standby.c, STANDBY_SNAPSHOT_PENDING). With the
/// gate closed none comes. The end of its WAL can be read all the same, because a fast stop leaves it in the
/// control file. It is noted beside the data directory, and is true as long as the gate stays closed.
package struct ClosedStandby {
    let instance: PostgresInstance

    package init(instance: PostgresInstance) { self.instance = instance }

    private var marker: String { instance.dataDirectory + ".end" }

    var end: Position? {
        guard let text = try? Files.readText(marker, limit: 64) else { return nil }
        let words = text.split(whereSeparator: \.isWhitespace)
        guard words.count == 2, let timeline = Timeline(words[0]), let lsn = LSN(String(words[1])) else {
            return nil
        }
        return Position(timeline: timeline, lsn: lsn)
    }

    func note(_ end: Position) throws(SystemError) {
        try Files.replaceDurably(marker, Array("\(end.timeline) \(end.lsn)\n".utf8))
    }

    package func forget() throws(SystemError) { if Files.exists(marker) { try Files.removeDurably(marker) } }

    /// Reads where the WAL of a stopped standby ends.
    ///
    /// - Throws: also when there may be more to replay.
    package func read() throws -> Position {
        let control = try ControlData.read(instance)
        let end = control.minimumRecovery
        let wal = WALDirectory(instance.dataDirectory)
        guard control.state == .shutDownInRecovery, end.lsn.bytes > 0 else {
            throw Self.unsure("pg_control does not show a clean shutdown of the standby")
        }
        guard wal.holds(before: end, segmentBytes: control.segmentBytes) else {
            throw Self.unsure("the standby lacks WAL up to its minimum recovery point \(end)")
        }
        let size = control.segmentBytes
        // No record begins there, or only an old one in a recycled segment.
        guard BegunRecord(at: end, in: wal, segmentBytes: size) != nil else { return end }
        func segment(_ number: UInt64) -> String {
            WALNames.segment(LSN(number * size), timeline: end.timeline, segmentBytes: size)
        }
        // The record may go on in the files that follow.
        let first = end.lsn.bytes / size
        var last = first
        while Files.exists("\(wal.path)/\(segment(last + 1))") { last += 1 }
        let arguments = ["-p", wal.path, "-s", "\(end.lsn)", "-n", "1", segment(first), segment(last)]
        var output = ""
        let error = try instance.dumpWAL(arguments, until: .after(.seconds(20))) { output += $0 }
        guard output.isEmpty, error?.contains("could not find a valid record") == true else {
            throw Self.unsure("after \(end) pg_waldump finds: \(output) \(error ?? "(timed out)")")
        }
        return end
    }

    private static func unsure(_ why: String) -> PostgresError {
        .refused(
            "Postgres is stopped, but its files do not show for certain where its WAL ends",
            why)
    }
}

extension WALDirectory {
    /// Whether the last byte before `end` lies on a page that was written for that LSN, as its header shows.
    /// WAL arrives in order, so everything before it is there too.
    func holds(before end: Position, segmentBytes: UInt64) -> Bool {
        let page = LSN((end.lsn.bytes - 1) / WALPages.pageBytes * WALPages.pageBytes)
        let name = WALNames.segment(page, timeline: end.timeline, segmentBytes: segmentBytes)
        // After a switch the rest of a segment is empty.
        if end.lsn.bytes % segmentBytes == 0 { return Files.exists("\(path)/\(name)") }
        // xlp_pageaddr, after the magic number, the flags and the timeline.
        guard let address = try? Files.read("\(path)/\(name)", at: page.bytes % segmentBytes + 8, count: 8),
            address.count == 8
        else { return false }
        return UInt64(littleEndianBytes: address) == page.bytes
    }
}

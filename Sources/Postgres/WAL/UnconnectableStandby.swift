package import Platform
package import Supervision

/// Finds and remembers the end of the WAL of a standby that refuses connections until it has received more
/// WAL.
///
/// If a standby starts during a transaction with more than 64 subtransactions, it does not know which
/// transactions are visible, and waits for a WAL record with that information (standby.c,
/// STANDBY_SNAPSHOT_PENDING). No such record arrives while the `Gate` is closed, because the walreceiver
/// cannot connect.
///
/// The end of the WAL can still be found, because a fast shutdown writes it to the control file. The position
/// is saved in the file `<data_directory>.end`, and stays correct for as long as the gate stays closed.
package struct UnconnectableStandby {
    let instance: PostgresInstance

    package init(instance: PostgresInstance) { self.instance = instance }

    private var marker: String { instance.dataDirectory + ".end" }

    /// The saved positions: the end of the WAL that can be replayed, and the end of all WAL if that is
    /// further. The list is empty if nothing is saved.
    private func positions() throws(SystemError) -> [WALPosition] {
        try Files.readTextIfPresent(marker, limit: 128)?.split(separator: "\n").compactMap { line in
            let words = line.split(separator: " ")
            guard words.count == 2, let timeline = Timeline(words[0]), let lsn = LSN(String(words[1])) else {
                return nil
            }
            return WALPosition(timeline: timeline, lsn: lsn)
        } ?? []
    }

    /// The saved end of the standby's WAL, or nil if no position is saved.
    var end: WALPosition? { get throws(SystemError) { try positions().first } }

    /// Saves where the WAL of the stopped standby ends, and returns that position.
    func note(_ cancellation: Cancellation) throws -> WALPosition {
        let damage = try WALDirectory(instance.dataDirectory).unreplayable(
            after: try ControlData.read(instance), cancellation: cancellation)
        let ends = try damage.map { [$0.start, $0.end] } ?? [read()]
        try Files.replaceDurably(marker, Array(ends.map { "\($0.timeline) \($0.lsn)\n" }.joined().utf8))
        return ends[0]
    }

    /// Completes the report on a standby that refuses connections from the saved positions. Returns false if
    /// none are saved.
    func describe(in report: inout PostgresReport) throws -> Bool {
        let (ends, wal) = (try positions(), WALDirectory(instance.dataDirectory))
        guard let end = ends.first else { return false }
        report.timelinesAhead = try wal.timelines(after: end.timeline)
        report.forks = try wal.recentForks(leadingTo: end.timeline)
        report.unreplayable = ends.dropFirst().first.map {
            UnreplayableWAL(start: end, end: $0, wasReceived: false)
        }
        report.state = .standby
        (report.finalWALPosition, report.position, report.replayed) = (end, end, end.lsn)
        (report.hasReplayedAll, report.endInFiles) = (true, nil)
        return true
    }

    package func forget() throws(SystemError) {
        if try Files.isPresent(marker) { try Files.removeDurably(marker) }
    }

    /// Returns the position where the WAL of a stopped standby ends, which is the minimum recovery point in
    /// its control file.
    ///
    /// - Throws: an error if the position is not certain, for example because a complete record may follow
    ///   it.
    package func read() throws -> WALPosition {
        let control = try ControlData.read(instance)
        let end = control.minimumRecovery
        let wal = WALDirectory(instance.dataDirectory)
        guard control.state == .shutDownInRecovery, end.lsn.bytes > 0 else {
            throw Self.unsure("pg_control does not show a clean shutdown of the standby")
        }
        guard try wal.holds(before: end, segmentBytes: control.segmentBytes) else {
            throw Self.unsure("the standby lacks WAL up to its minimum recovery point \(end)")
        }
        let size = control.segmentBytes
        // The position is certain if no record begins at `end`, or only an old record of a recycled segment.
        guard try PartialWALRecord(at: end, in: wal, segmentBytes: size) != nil else { return end }
        func segment(_ number: UInt64) -> String {
            WALNames.segment(LSN(number * size), timeline: end.timeline, segmentBytes: size)
        }
        // A record begins at `end`, and pg_waldump must confirm that it is incomplete. The record may
        // continue in the following segments, so pg_waldump is given those too.
        let first = end.lsn.bytes / size
        var last = first
        while try Files.isPresent("\(wal.path)/\(segment(last + 1))") { last += 1 }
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
    /// Whether this directory has the WAL up to `end`. The check is that the page with the last byte before
    /// `end` has the expected address in its header. WAL arrives in order, so all earlier WAL was received
    /// too.
    func holds(before end: WALPosition, segmentBytes: UInt64) throws(SystemError) -> Bool {
        let page = LSN((end.lsn.bytes - 1) / WALPageLayout.pageBytes * WALPageLayout.pageBytes)
        let name = WALNames.segment(page, timeline: end.timeline, segmentBytes: segmentBytes)
        // After a WAL switch the rest of a segment has no page headers, so at a segment boundary only the
        // file's existence is checked.
        if end.lsn.bytes % segmentBytes == 0 { return try Files.isPresent("\(path)/\(name)") }
        // `xlp_pageaddr` is at offset 8 of the page header, after the magic number, the flags and the
        // timeline.
        return try Self.number(in: "\(path)/\(name)", at: page.bytes % segmentBytes + 8, bytes: 8)
            == page.bytes
    }
}

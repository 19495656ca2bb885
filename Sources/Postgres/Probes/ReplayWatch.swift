internal import Platform
internal import Supervision

/// Notices from outside that a startup process gets no further because it has replayed all WAL.
///
/// Where the WAL ends with a partial record, Postgres reads that part again and again, and rests only for
/// what is left of `wal_retrieve_retry_interval`: after a long part, or on a busy machine, not at all.
struct ReplayWatch {
    /// The time since it last got further.
    struct Standstill {
        private static let timeout = Duration.seconds(5)
        private static let leastSleeps = 5
        /// The first return may have begun before the watch, and the last may have come after the LSNs were
        /// read.
        private static let leastReturns = 3

        fileprivate let process: ProcessTable.Entry.Name
        fileprivate let lsns: [LSN?]
        fileprivate let furthest: Substring
        fileprivate var latest: Substring
        fileprivate let since = BootClock.now()
        /// How often the process was seen asleep. A process that replays is computing or waiting for the
        /// disk.
        fileprivate var sleeps = 0
        /// How often it has gone back to an earlier segment, which it does when a record can't be read.
        fileprivate var returns = 0

        /// If LSNs were given, this proves that no whole record follows them.
        var goesInCircles: Bool { returns >= Self.leastReturns }

        /// This is a guess. A wrong one costs only a restart, since `ClosedStandby.read` proves the end.
        var seemsFinal: Bool {
            (goesInCircles || sleeps >= Self.leastSleeps) && since.elapsed >= Self.timeout
        }
    }

    private var standstill: Standstill?

    /// - Parameter lsns: the received and replayed LSNs that Postgres has just reported, if it can be
    ///   queried.
    /// - Returns: nil when replay has advanced since the last poll, or has not begun.
    mutating func look(at postmaster: Postmaster, lsns: [LSN?] = []) -> Standstill? {
        guard let process = try? postmaster.startup(), let segment = Self.segment(of: process.pid) else {
            standstill = nil
            return nil
        }
        guard var known = standstill, known.process == process.name, known.lsns == lsns,
            segment <= known.furthest || !lsns.isEmpty
        else {
            standstill = Standstill(process: process.name, lsns: lsns, furthest: segment, latest: segment)
            return nil
        }
        if process.state == "S" { known.sleeps += 1 }
        if segment < known.latest { known.returns += 1 }
        known.latest = segment
        standstill = known
        return known
    }

    /// The segment that the process reads or needs, from its title and without the timeline. It is nil before
    /// replay, while the process syncs the data directory.
    static func segment(of startup: Int32) -> Substring? {
        let words = ProcessTable.title(of: startup).split(separator: " ")
        return words.last { $0.utf8.count == 24 && $0.allSatisfy(\.isHexDigit) }?.dropFirst(8)
    }
}

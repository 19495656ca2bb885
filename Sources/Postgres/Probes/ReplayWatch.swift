internal import Platform
internal import Supervision

/// Detects that a standby has replayed all the WAL that it has, by watching the title and the state of its
/// startup process in the operating system.
///
/// The process's wait event is not always enough. If the WAL ends with a partial record, Postgres reads that
/// record again and again, and sleeps only for the rest of `wal_retrieve_retry_interval`. If the record is
/// long or the machine is busy, the process never sleeps at all.
struct ReplayWatch {
    /// The observations of the startup process since replay last made progress.
    struct ReplayStall {
        private static let timeout = Duration.seconds(5)
        private static let leastSleeps = 5
        /// How often the process must go back to an earlier segment before that proves a loop. Two times are
        /// not enough: the first attempt may have begun before the observation did, and the last may have
        /// come after the LSNs were read.
        private static let leastReturns = 3

        fileprivate let process: ProcessTable.Entry.ProcessIdentity
        fileprivate let lsns: [LSN?]
        fileprivate let furthest: Substring
        fileprivate var latest: Substring
        fileprivate let since = BootClock.now()
        /// The number of polls that found the process sleeping. A process that is replaying WAL is either
        /// running or waiting for the disk.
        fileprivate var sleeps = 0
        /// The number of times that the process went back to an earlier WAL segment. It does so when it can't
        /// read a complete record.
        fileprivate var returns = 0

        /// Whether the process keeps rereading the same WAL. If the caller of `look` passed LSNs, this proves
        /// that no complete record follows those LSNs.
        var isRereadingWAL: Bool { returns >= Self.leastReturns }

        /// Whether replay appears to have reached the end of the WAL. This is only a guess. A wrong guess
        /// costs no more than a restart of Postgres, because `UnconnectableStandby.read` then determines the
        /// true end.
        var seemsFinal: Bool {
            (isRereadingWAL || sleeps >= Self.leastSleeps) && since.elapsed >= Self.timeout
        }
    }

    private var standstill: ReplayStall?

    /// Observes the startup process once.
    ///
    /// - Parameter lsns: The received and replayed LSNs that Postgres has just reported. The array is empty
    ///   if Postgres can't be queried.
    /// - Returns: The observations since replay last made progress. The result is nil if replay has advanced
    ///   since the previous call, or has not begun.
    mutating func look(at postmaster: Postmaster, lsns: [LSN?] = []) -> ReplayStall? {
        guard let process = try? postmaster.startup(), let segment = Self.segment(of: process.pid) else {
            standstill = nil
            return nil
        }
        guard var known = standstill, known.process == process.name, known.lsns == lsns,
            segment <= known.furthest || !lsns.isEmpty
        else {
            standstill = ReplayStall(process: process.name, lsns: lsns, furthest: segment, latest: segment)
            return nil
        }
        if process.state == "S" { known.sleeps += 1 }
        if segment < known.latest { known.returns += 1 }
        known.latest = segment
        standstill = known
        return known
    }

    /// Returns the name of the WAL segment that the startup process is reading or waiting for, without the
    /// timeline prefix. The name is taken from the process title. The result is nil before replay begins,
    /// while the process is still syncing the data directory.
    static func segment(of startup: Int32) -> Substring? {
        let words = ProcessTable.title(of: startup).split(separator: " ")
        return words.last { $0.utf8.count == 24 && $0.allSatisfy(\.isHexDigit) }?.dropFirst(8)
    }
}

import Consensus

/// A history of the primary's recent LSNs with their times. It is used to estimate a standby's replication
/// lag in seconds when the primary does not measure that lag.
struct PrimaryLSNHistory: Sendable {
    private static let step = Duration.seconds(1)
    private static let longest = 600

    private var marks: [(at: Instant, lsn: LSN)] = []

    /// Records the primary's current LSN. At most one sample is kept per second, and none if the LSN has not
    /// changed.
    mutating func note(_ lsn: LSN, at now: Instant) {
        // After a failover, the new primary's LSN may be lower than the old primary's. The old samples are
        // then discarded.
        if let last = marks.last, lsn < last.lsn { marks = [] }
        if let last = marks.last, lsn == last.lsn || now - last.at < Self.step { return }
        marks.append((now, lsn))
        if marks.count > Self.longest { marks.removeFirst(Self.longest / 2) }
    }

    /// Returns the latest known time at which the primary had not passed `lsn`; nil if even the oldest sample
    /// is beyond it.
    func time(atOrBefore lsn: LSN) -> Instant? { marks.last { $0.lsn <= lsn }?.at }

    /// Returns the replication lag in seconds of a standby that has replayed up to `replayed`, which is the
    /// age of the oldest sample beyond that LSN. Returns 0 if no sample is beyond it, and nil if the standby
    /// is behind even the oldest sample.
    func lag(of replayed: LSN, at now: Instant) -> Double? {
        guard let missing = marks.firstIndex(where: { $0.lsn > replayed }) else { return 0 }
        return missing == 0 ? nil : Double((now - marks[missing].at).milliseconds) / 1000
    }
}

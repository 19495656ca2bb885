import Consensus

/// Decides whether a shutdown checkpoint in a standby cluster's WAL is the last record that the source (the
/// primary that the cluster follows) wrote. If so, promoting the standby cluster loses no commits (protocol:
/// Standby clusters).
///
/// A stopped server can't be asked whether it ran again after that shutdown. So the standby cluster's current
/// leader must have seen the source's primary running before the record, and must have monitored the source
/// without a gap since.
struct SourceShutdownVerifier: Sendable {
    /// The longest interval between two probes of the source that still counts as monitoring without a gap.
    private static let longestPause = Duration.seconds(15)

    /// The reason why the source may have accepted writes unnoticed since its primary was last seen running;
    /// nil if that is ruled out.
    private var doubt: String? =
        "this cluster's current leader did not see the source cluster running before the "
        + "shutdown"
    private var primaryAt: WALPosition?
    /// The furthest WAL position that any host of the source has reported since the source's primary was last
    /// seen running; nil if none was reported.
    private(set) var furthest: WALPosition?
    private var last: (at: Instant, logins: Int)?

    /// Whether the source has been monitored without a gap since its primary was last seen running.
    var isUnbroken: Bool { doubt == nil }

    /// Updates the check with `view`, the result of one probe of the source. `system` is the system
    /// identifier that the source must have.
    mutating func handleProbeResult(_ view: SourceClusterStatus, of system: UInt64?, at now: Instant) {
        defer { last = (now, view.port.logins) }
        if let server = view.server, server.isPrimary, server.systemIdentifier == system {
            return sawPrimary(at: server.position)
        }
        if let last, last.logins != view.port.logins, let position = view.port.primaryAt {
            sawPrimary(at: position)
        }
        doubt = doubt ?? view.blindness ?? view.port.lapse
        if let last, now - last.at > Self.longestPause {
            doubt =
                doubt ?? "this cluster did not monitor the source cluster for "
                + "\((now - last.at).milliseconds / 1000) s"
        }
        guard let server = view.server else { return }
        if server.systemIdentifier != system {
            doubt =
                doubt ?? "the server at \(server.host) is not the source cluster (its system identifier "
                + "differs). Check that address"
        } else if furthest.map(server.position.isPast) ?? true {
            furthest = server.position
        }
    }

    private mutating func sawPrimary(at position: WALPosition) {
        (doubt, primaryAt, furthest) = (nil, position, position)
    }

    /// Returns the reason why the source may have written WAL after the shutdown record that ends at `end`.
    /// Returns nil if that record is certain to be the source's last.
    func doubt(aboutShutdownAt end: WALPosition) -> String? {
        let unsure =
            "commits may be missing if the source cluster was started again after its shutdown. "
            + "Matriarch can't rule that out"
        if let doubt { return "\(unsure): \(doubt)" }
        if let furthest, furthest.isPast(end) {
            return "the source cluster's WAL has reached \(furthest), which is past its shutdown "
                + "record, so later commits may be missing"
        }
        guard let primaryAt, primaryAt.timeline == end.timeline else {
            return "\(unsure): when this cluster last saw the source cluster's primary, that primary "
                + "was not on timeline \(end.timeline)"
        }
        return primaryAt.lsn < end.lsn
            ? nil : "the source cluster was started again after its shutdown, so later commits may be missing"
    }
}

extension WALPosition {
    fileprivate func isPast(_ other: WALPosition) -> Bool { (timeline, lsn) > (other.timeline, other.lsn) }
}

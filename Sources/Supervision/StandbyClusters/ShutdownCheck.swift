import Consensus

/// Whether a shutdown record in the local WAL is the source's last (protocol: Standby clusters).
///
/// A stopped server can't be asked. So this leader must have seen the primary run before that record, and
/// must not have lost sight of the source since.
struct ShutdownCheck: Sendable {
    /// The most time between two looks that still counts as watching.
    private static let longestPause = Duration.seconds(15)

    /// Why the source may have written unseen since its primary was last seen to run.
    private var doubt: String? =
        "this cluster's current leader did not see the source cluster running before the "
        + "shutdown"
    private var primaryAt: Position?
    /// The most WAL that any host of the source has shown since then.
    private(set) var furthest: Position?
    private var last: (at: Instant, logins: Int)?

    var isUnbroken: Bool { doubt == nil }

    mutating func take(_ view: SourceView, of system: UInt64?, at now: Instant) {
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

    private mutating func sawPrimary(at position: Position) {
        (doubt, primaryAt, furthest) = (nil, position, position)
    }

    /// Nil if the shutdown record that ends here is the last thing that the source wrote.
    func doubt(aboutShutdownAt end: Position) -> String? {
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

extension Position {
    fileprivate func isPast(_ other: Position) -> Bool { (timeline, lsn) > (other.timeline, other.lsn) }
}

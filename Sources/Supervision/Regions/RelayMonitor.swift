import Consensus

/// Tracks, on the primary, whether each relay keeps up and passes WAL on. A relay is a cascading standby that
/// forwards the primary's WAL to other standbys. This state is kept for one Raft term.
struct RelayMonitor: Sendable {
    private var relays: [MemberID] = []
    /// The time at which the list of relays last changed or was first checked; nil before the first check.
    private(set) var changedAt: Instant?
    /// For each relay, the LSN that it must flush next (its mark), and when that mark was set. When a relay
    /// reaches its mark, the current end of the primary's WAL becomes the new mark.
    private var marks: [(relay: MemberID, lsn: LSN, at: Instant)] = []
    /// The standbys that are receiving no WAL from their relay, each with the time at which that began.
    private var starving: [(member: MemberID, since: Instant)] = []
    /// The regions in which a standby received no WAL from its relay for `timeout`. Such a region may not use
    /// a relay for `barLength`.
    private var barred: [(region: String, since: Instant)] = []
    private static let timeout = Duration.seconds(30)
    private static let barLength = Duration.seconds(3600)

    /// Updates the list of relays, and sets a new mark at `end` (the end of the primary's WAL) for each relay
    /// that is new or has flushed WAL up to its previous mark.
    mutating func look(at relays: [MemberID], now: Instant, end: LSN, flushed: (MemberID) -> LSN?) {
        if relays != self.relays || changedAt == nil { (self.relays, changedAt) = (relays, now) }
        marks = relays.map { relay in
            guard let known = marks.first(where: { $0.relay == relay }) else { return (relay, end, now) }
            return flushed(relay).map { $0 >= known.lsn } == true ? (relay, end, now) : known
        }
    }

    /// Records which standbys are receiving no WAL from their relay, and disables relaying in a region where
    /// that has lasted for `timeout`. Streaming directly from the primary is better than using a relay that
    /// serves only some standbys, or that has removed WAL which a standby needs.
    mutating func look(atStarving members: [(member: MemberID, region: String)], now: Instant) {
        starving = members.map { line in
            (line.member, starving.first { $0.member == line.member }?.since ?? now)
        }
        barred.removeAll { now - $0.since >= RelayMonitor.barLength }
        for (line, known) in zip(members, starving)
        where now - known.since >= RelayMonitor.timeout && !isBarred(line.region) {
            barred.append((line.region, now))
        }
    }

    func isBarred(_ region: String) -> Bool { barred.contains { $0.region == region } }

    /// Returns how long `relay` has been trying to reach its current LSN in `marks`, which is a measure of
    /// its lag.
    func delay(of relay: MemberID, at now: Instant) -> Duration {
        marks.first { $0.relay == relay }.map { now - $0.at } ?? .zero
    }
}

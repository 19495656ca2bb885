import Consensus

/// A region that has a relay or could use one. A relay is a cascading standby: it streams WAL from the
/// primary and forwards that WAL to the other standbys in its region.
struct RelayRegion: Sendable {
    let name: String
    /// The standbys of the region, any of which could be its relay; empty if the region needs no relay.
    let candidates: [MemberID]
    let relay: MemberID?
}

extension Rule {
    static let changeRelays = primaryChange(
        "change-relays",
        why: "The leader changes which standby in a remote region, if any, passes the primary's WAL on "
            + "to the other standbys there.",
        { $0.nextRelays }
    ) { document, change in
        document.relays = change.relays
        return change.text
    }
}

extension Node {
    /// The minimum time before the relays are changed after a previous change or a promotion. During this
    /// time, a standby that has just begun to stream from the primary shows how well it keeps up.
    private static let relayRest = Duration.seconds(10)
    /// How long a relay may be disconnected (`gone`), and how long it may lag (`behind`), before its region
    /// stops using it.
    private static let relayTimeout = (gone: Duration.seconds(5), behind: Duration.seconds(30))

    /// Records how much WAL each relay has flushed, and which standbys are receiving no WAL from their relay.
    /// The primary calls this at every step of its decision loop.
    private mutating func watchRelays() {
        guard !view.relayRegions.isEmpty, isConfigured, !view.followsSource, let document,
            let end = postgres.report?.position?.lsn
        else { return }
        let flushed = document.relays.filter(isReachableAndConnected).map {
            (relay: $0, lsn: progress(of: $0)?.flushed)
        }
        let starving = starvingMembers
        leadership?.relays.look(at: document.relays, now: now, end: end) { relay in
            flushed.first { $0.relay == relay }?.lsn
        }
        leadership?.relays.look(atStarving: starving, now: now)
    }

    /// The healthy standbys that should be streaming from a relay but are receiving no WAL. A standby with a
    /// large replay backlog is not included, because Postgres requests more WAL only after it has replayed
    /// the WAL that it has.
    private var starvingMembers: [(member: MemberID, region: String)] {
        view.relayRegions.flatMap { region -> [(member: MemberID, region: String)] in
            guard let relay = region.relay else { return [] }
            return region.candidates.filter { $0 != relay && receivesNoWAL($0) }.map { ($0, region.name) }
        }
    }

    func receivesNoWAL(_ member: MemberID) -> Bool {
        guard isReachable(member), let heard = peers.report(of: member)?.report else { return false }
        return heard.dataState == .valid && heard.rule == Rule.standby.name && !heard.streaming
            && heard.isReplayHeld != true && heard.unreplayed < SyncQuorum.readyLag
    }

    /// The list of relays after the next change, with a message for the event log; nil if no change is due.
    /// Each change affects one region.
    ///
    /// A relay is always chosen from the standbys that stream directly from the primary. This prevents two
    /// standbys from streaming from each other.
    fileprivate var nextRelays: (relays: [MemberID], text: String)? {
        guard !view.relayRegions.isEmpty, isClusterSettled, let document, let watch = leadership?.relays,
            let changedAt = watch.changedAt, now - changedAt >= Node.relayRest
        else { return nil }
        for region in view.relayRegions {
            let isBarred = watch.isBarred(region.name)
            let isServed = settings.cascadesByRegion && !settings.synchronousRegions.contains(region.name)
            let candidates = isServed && !isBarred ? region.candidates : []
            if let relay = region.relay {
                let idle =
                    isBarred
                    ? "some standbys in that region received no WAL through the relay \(relay)"
                    : "\(relay) is no longer needed to relay WAL to the other standbys"
                let why = candidates.isEmpty ? idle : failure(of: relay, watch)
                guard let why else { continue }
                return (
                    document.relays.filter { $0 != relay },
                    "the standbys in region \(region.name) now stream directly from the primary: \(why)"
                )
            }
            if let relay = chooseRelay(among: candidates) {
                return ((document.relays + [relay]).sorted(), "region \(region.name) streams from \(relay)")
            }
        }
        return nil
    }

    private func failure(of relay: MemberID, _ watch: RelayMonitor) -> String? {
        let delay = watch.delay(of: relay, at: now)
        if !isReachableAndConnected(relay) {
            return delay >= Node.relayTimeout.gone ? "\(relay) is gone" : nil
        }
        return delay >= Node.relayTimeout.behind ? "\(relay) is \(delay.milliseconds / 1000) s behind" : nil
    }

    /// Chooses a relay from `members`: the standby connected to the primary that has flushed the most WAL.
    /// Returns nil if no standby qualifies, or if fewer than two have valid data, so that a relay would serve
    /// nobody.
    private func chooseRelay(among members: [MemberID]) -> MemberID? {
        let valid = members.filter { isReachable($0) && peers.report(of: $0)?.report.dataState == .valid }
        guard valid.count > 1 else { return nil }
        let untagged = valid.filter { id in document?.member(id)?.replicatesFrom == nil }
        let places = untagged.filter(isReachableAndConnected).map {
            ($0, progress(of: $0)?.flushed ?? LSN(0))
        }
        return places.max { ($0.1, $1.0) < ($1.1, $0.0) }?.0
    }

    private func isReachableAndConnected(_ member: MemberID) -> Bool {
        isReachable(member) && isConnected(member)
    }

    /// Notes how the relays and the cascades are working, before the rules are evaluated.
    mutating func watchRegions() {
        watchRelays()
        watchCascades()
    }
}

/// Determines which member each standby streams from.
///
/// WAL is sent to a remote region only once. One standby in that region, the relay, streams from the primary,
/// and the other standbys there stream from the relay (protocol: Relays).
extension ClusterDocument {
    /// Returns the standby that `member` should stream from, or nil if it should stream from the primary.
    ///
    /// A member that is or is becoming a synchronous standby always streams from the primary, because
    /// Postgres counts commit acknowledgements only from directly connected standbys.
    func relay(for member: Member) -> Member? {
        if durability.syncSets.contains(where: { $0.members.contains(member.id) }) { return nil }
        let cascades = activeCascades
        if let own = cascades.first(where: { $0.member == member.id }) { return self.member(own.source) }
        guard isServedByRelay(member.region), !cascades.contains(where: { $0.source == member.id }) else {
            return nil
        }
        return relay(in: member.region).flatMap { $0.id == member.id ? nil : $0 }
    }

    func relay(in region: String) -> Member? {
        relays.lazy.compactMap(self.member).first { $0.region == region }
    }

    /// Returns whether `region` may use a relay. In a region that contains the primary, or to which the
    /// primary is moving, every standby must stream directly from the primary.
    private func isServedByRelay(_ region: String) -> Bool {
        region != primaryRegion && region != wantedRegion
            && region != primary.flatMap { member($0.member)?.region }
    }

    /// The regions that have a relay or could use one, sorted by name.
    var relayRegions: [RelayRegion] {
        Set(members.map(\.region)).sorted().compactMap { region in
            let data = members.filter { $0.region == region && $0.kind == .data && !$0.isLeaving }
            let isServed = isServedByRelay(region) && data.count > 1
            let relay = relay(in: region)?.id
            if !isServed, relay == nil { return nil }
            return RelayRegion(name: region, candidates: isServed ? data.map(\.id) : [], relay: relay)
        }
    }
}

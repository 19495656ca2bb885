import Consensus

struct RelayRegion: Sendable {
    let name: String
    /// Empty where no relay is needed.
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
    /// The pause between two changes, and after a promotion. A member that was just told to stream from the
    /// primary shows in this time how well it keeps up.
    private static let relayRest = Duration.seconds(10)
    /// How long a relay may be gone, and how far it may be behind.
    private static let relayTimeout = (gone: Duration.seconds(5), behind: Duration.seconds(30))

    /// Notes at each step how far each relay is, and which members receive nothing from theirs.
    mutating func watchRelays() {
        guard !view.relayRegions.isEmpty, isConfigured, !view.followsSource, let document,
            let end = postgres.report?.position?.lsn
        else { return }
        let flushed = document.relays.filter(isThere).map { (relay: $0, lsn: progress(of: $0)?.flushed) }
        let starving = starvingMembers
        leadership?.relays.look(at: document.relays, now: now, end: end) { relay in
            flushed.first { $0.relay == relay }?.lsn
        }
        leadership?.relays.look(atStarving: starving, now: now)
    }

    /// During a region move, standbys that streamed from a relay may still be reconnecting to the primary.
    /// Each does so once it knows the intent and has heard that the primary's WAL is no shorter than its own.
    var isRegionReconnecting: Bool {
        guard let run = switchover.run, let document, document.isMoving else { return false }
        // A promotion clears the relays, so all standbys are only just connecting.
        let isPromoted = leadership?.promotion.promoted != nil
        guard isPromoted || document.relay(in: document.wantedRegion) != nil else { return false }
        return now - run.startedAt <= .seconds(5) + raft.timings.heartbeat * 6
    }

    /// A standby in the target region that has not reconnected yet, and so could not vote.
    var reconnectingMember: MemberID? {
        guard isRegionReconnecting, let document else { return nil }
        return document.members.first { member in
            guard member.region == document.wantedRegion, member.kind == .data, isReachable(member.id),
                let heard = report(of: member.id)?.report, heard.dataState == .valid
            else { return false }
            return !heard.streaming || !isConnected(member.id)
        }?.id
    }

    /// Healthy standbys that should stream from a relay and receive nothing. A standby with much to replay is
    /// left out: Postgres asks for more WAL only after replaying what it has.
    private var starvingMembers: [(member: MemberID, region: String)] {
        view.relayRegions.flatMap { region -> [(member: MemberID, region: String)] in
            guard let relay = region.relay else { return [] }
            return region.candidates.filter { $0 != relay && isStarving($0) }.map { ($0, region.name) }
        }
    }

    func isStarving(_ member: MemberID) -> Bool {
        guard isReachable(member), let heard = report(of: member)?.report else { return false }
        return heard.dataState == .valid && heard.rule == Rule.standby.name && !heard.streaming
            && heard.isReplayHeld != true && heard.unreplayed < Node.readyLag
    }

    /// The next change, one region at a time. A relay is chosen among the standbys that stream from the
    /// primary, so two standbys never stream from each other.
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
            if let relay = relayToBe(among: candidates) {
                return ((document.relays + [relay]).sorted(), "region \(region.name) streams from \(relay)")
            }
        }
        return nil
    }

    private func failure(of relay: MemberID, _ watch: RelayWatch) -> String? {
        let delay = watch.delay(of: relay, at: now)
        if !isThere(relay) { return delay >= Node.relayTimeout.gone ? "\(relay) is gone" : nil }
        return delay >= Node.relayTimeout.behind ? "\(relay) is \(delay.milliseconds / 1000) s behind" : nil
    }

    /// The freshest member; nil while the region has no second valid standby to serve.
    private func relayToBe(among members: [MemberID]) -> MemberID? {
        let valid = members.filter { isReachable($0) && report(of: $0)?.report.dataState == .valid }
        guard valid.count > 1 else { return nil }
        let untagged = valid.filter { id in document?.member(id)?.replicatesFrom == nil }
        let places = untagged.filter(isThere).map { ($0, progress(of: $0)?.flushed ?? LSN(0)) }
        return places.max { ($0.1, $1.0) < ($1.1, $0.0) }?.0
    }

    private func isThere(_ member: MemberID) -> Bool { isReachable(member) && isConnected(member) }
}

/// WAL is sent to another region once: one standby there, the relay, streams from the primary, and the others
/// cascade from the relay (protocol: Relays).
extension ClusterDocument {
    /// The relay that `member` streams from; nil when it streams from the primary.
    ///
    /// A current or future synchronous standby streams from the primary, because only there is it counted.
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

    /// In a region that has or is getting the leadership, every standby must stream from the primary.
    private func isServedByRelay(_ region: String) -> Bool {
        region != primaryRegion && region != wantedRegion
            && region != primary.flatMap { member($0.member)?.region }
    }

    /// The regions that have a relay or could do with one, sorted.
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

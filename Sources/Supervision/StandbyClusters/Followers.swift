import Consensus

// This file has the rules by which a source closes when one of its standby clusters, its *followers*, has
// been promoted. A source has no login at a follower, so the follower reports over the connection by which it
// used to replicate (docs/internals/standby-clusters.md: The followers of a source).

extension Rule {
    static let recordFollowers = Rule(
        name: "record-followers",
        why: "The cluster updates its list of the standby clusters that follow it. This is routine.",
        applies: { $0.isOpen && $0.nextFollowers != nil },
        action: { node in node.nextFollowers.map { .propose($0.document, $0.text) } ?? .wait(nil) })

    static let recordSuccessor = Rule(
        name: "record-successor",
        why: "A standby cluster of this cluster was promoted. The cluster records that, so that it stays "
            + "closed after a reboot.",
        applies: { node in
            node.followers.successor != nil && node.view.successorSite == nil && node.raft.canPropose
        },
        action: { _ in .featureStep { $0.recordSuccessor() } })

    static let stopForSuccessor = Rule(
        name: "stop-for-successor",
        why: "The primary is shut down, because another site has taken over the writes.",
        applies: { $0.isSuperseded && $0.fence.isPostgresAlive && $0.fence.armedEpoch != nil },
        action: { node in
            .order(
                .stop(
                    bound: node.settings.stopTimeout, leavingBehind: node.standbysLeftBehind, isPatient: true)
            )
        })

    static let superseded = Rule(
        name: "superseded",
        why: "Another site has taken over the writes, so this cluster starts no primary.",
        remedy:
            "to follow the other site, run `matriarch cluster demote`. If that site was only a test, or is "
            + "gone for good, run `matriarch cluster promote --force` on this cluster",
        applies: { $0.isLeader && $0.isSuperseded && !Rule.killUnarmed.applies($0) },
        action: { .wait($0.sourceRefusal) })
}

extension StandbySource {
    /// Whether `slot` has the form of the name that a standby cluster gives its slot at the source.
    fileprivate static func isClusterSlot(_ slot: String) -> Bool {
        guard slot.hasPrefix(slotPrefix) else { return false }
        let parts = slot.split(separator: "_", omittingEmptySubsequences: false)
        return parts.count > 2 && parts.last.flatMap { UInt32($0, radix: 16) } != nil
    }

    /// Returns the `application_name` under which the standby cluster with this slot reports its promotion.
    static func promotionNotice(ofSlot slot: String) -> String {
        "matriarch_promoted_" + (slot.split(separator: "_").last ?? "")
    }
}

/// What this agent has seen of the cluster's followers. A follower is known by the name of its slot.
struct FollowerMonitor: Sendable {
    /// The time without an open primary after which a follower may have been promoted. An ordinary failover
    /// takes less time, and so does not wait for the followers.
    static let shortestOutage = Duration.seconds(15)
    /// How long a primary waits for its followers after an outage. A promoted follower connects at least
    /// every 4 s, even while some of this cluster's hosts are down.
    static let longestWait = Duration.seconds(10)
    /// The time after which an open primary forgets a follower that does not stream.
    static let longestAbsence = Duration.seconds(7 * 86_400)
    /// The most followers that the cluster document lists.
    static let limit = 16

    /// The last time at which this agent knew of an open primary; nil if it has not since its start.
    private var servedAt: Instant?
    /// The time since which the local primary has run after an outage, without having opened.
    private var waitingSince: Instant?
    /// The standby clusters' slots that the local primary had at its last poll; nil before the first poll.
    private var slots: [String]?
    /// The sorted followers that have created their slot on the local primary, or have streamed from it.
    private(set) var seen: [String] = []
    /// The last time at which each of them did so.
    private(set) var seenAt: [String: Instant] = [:]
    /// The follower that has reported its promotion to this leader; nil if none has.
    private(set) var successor: String?

    /// Returns the follower that has taken over the writes; nil if none has, or if this cluster has been
    /// demoted since.
    func successor(in view: DocumentCache) -> String? {
        view.refusesWrites ? nil : view.successorSite ?? successor
    }

    /// Returns whether a follower may have been promoted since this agent last knew of an open primary.
    func isAfterOutage(in view: DocumentCache, lease: Duration, at now: Instant) -> Bool {
        !view.followers.isEmpty && servedAt.map { now - $0 >= max(Self.shortestOutage, lease * 3) } ?? true
    }

    /// Returns what the local primary waits for after an outage. It is nil once each follower streams again,
    /// or has had the time to report a promotion.
    func awaited(in view: DocumentCache, at now: Instant) -> String? {
        guard let waitingSince, now - waitingSince < Self.longestWait,
            let silent = view.followers.first(where: { seenAt[$0] == nil })
        else { return nil }
        return "waiting up to \(Self.longestWait.wholeSeconds) s for the standby cluster with the "
            + "replication slot \(silent), which may have been promoted in the meantime"
    }

    mutating func served(at instant: Instant) { servedAt = max(servedAt ?? instant, instant) }
    mutating func wait(from now: Instant) { waitingSince = waitingSince ?? now }

    /// Takes note of the slots and the replication connections of the local primary.
    ///
    /// A follower creates its slot before it clones, so it is recorded before it could be promoted. A slot
    /// that was there from the start proves nothing, because promoted clusters leave theirs behind.
    ///
    /// - Parameter known: The followers that the cluster document lists. A notice from any other cluster is
    ///   ignored, because that cluster took over before this one last did.
    mutating func observe(_ report: PostgresReport, known: [String], at now: Instant) {
        let connections = report.standbys
        let streaming = connections.filter { $0.flushed != nil }.compactMap(\.slot)
        let present = report.clusterSlots ?? []
        let created = present.filter { slots?.contains($0) == false }
        slots = present
        for slot in streaming + created where StandbySource.isClusterSlot(slot) {
            if seenAt.updateValue(now, forKey: slot) == nil { seen = (seen + [slot]).sorted() }
        }
        let promoted = known.first { slot in
            !streaming.contains(slot)
                && connections.contains { $0.name == StandbySource.promotionNotice(ofSlot: slot) }
        }
        successor = successor ?? promoted
    }

    /// Forgets what was known only for as long as the local Postgres ran as the primary.
    ///
    /// - Parameter known: The followers whose notice still counts.
    mutating func primaryEnded(known: [String]) {
        (slots, seen, seenAt) = (nil, [], [:])
        waitingSince = nil
        if let slot = successor, !known.contains(slot) { successor = nil }
    }
}

extension Node {
    var isSuperseded: Bool { followers.successor(in: view) != nil }

    /// The reason why this cluster refuses clients, if a follower has taken over.
    var successorRefusal: String? {
        followers.successor(in: view).map {
            "this former primary site takes no writes, to prevent a split brain. Its standby cluster "
                + "(replication slot \($0)) was promoted. To follow that site, run `matriarch cluster demote`"
        }
    }

    mutating func watchFollowers() {
        if let heard = isOpen || writesUnderPreviousEpoch ? now : peers.openBeacon?.at {
            followers.served(at: heard)
        }
        guard writesAsPrimary, let report = postgres.report, let run = leadership?.primary else {
            return followers.primaryEnded(known: isLeader ? view.followers : [])
        }
        // A running switchover must end first. The follower repeats its notice to the next primary.
        followers.observe(report, known: switchover.isRunning ? [] : view.followers, at: now)
        if !run.isStoppedOnPurpose, followers.isAfterOutage(in: view, lease: raft.timings.lease, at: now) {
            followers.wait(from: now)
        }
    }

    /// The next update of the document's list of followers, with a message that describes it; nil if none is
    /// due.
    fileprivate var nextFollowers: (document: ClusterDocument, text: String)? {
        let known = view.followers
        guard !known.isEmpty || !followers.seen.isEmpty, var document,
            let opened = leadership?.primary.openedAt
        else { return nil }
        func isGone(_ slot: String) -> Bool {
            now - (followers.seenAt[slot] ?? opened) > FollowerMonitor.longestAbsence
        }
        if known.count < FollowerMonitor.limit,
            let new = followers.seen.first(where: { !known.contains($0) && !isGone($0) })
        {
            document.followers = (known + [new]).sorted()
            return (document, "a standby cluster follows this cluster through the replication slot \(new)")
        }
        guard let gone = known.first(where: isGone) else { return nil }
        document.followers = known.filter { $0 != gone }
        return (
            document,
            "the standby cluster with the replication slot \(gone) has not streamed for a week, and is "
                + "forgotten until it streams again"
        )
    }

    fileprivate mutating func recordSuccessor() -> Bool {
        guard var document, let slot = followers.successor else { return false }
        (document.successorSite, document.scheduled) = (slot, [])
        record(.fenced, .warning, successorRefusal ?? "")
        if let opened = leadership?.primary.openedAt {
            alarms.reportLoss(
                "this primary has accepted writes for the \((now - opened).wholeSeconds + 1) s before this "
                    + "alarm. The promoted site lacks those that were made after it stopped following. "
                    + "Their WAL is in pg_wal on \(me), until `matriarch cluster demote` moves it to "
                    + "<data_directory>.diverged",
                in: raft.term, on: me, at: now)
        }
        return propose(document, "")
    }

    /// Handles `matriarch cluster promote` on a cluster whose follower has taken over. The cluster forgets
    /// that follower, and so ignores its further notices.
    mutating func handleReopenCommand(dryRun: Bool, force: Bool, _ document: ClusterDocument) -> CommandAnswer
    {
        let risk =
            "the standby cluster of this cluster was promoted. This cluster lacks the writes that were made "
            + "there, and both sites will accept writes if that site still runs"
        guard force else {
            return .refused("\(risk). Run `matriarch cluster demote`, or accept the risk with --force")
        }
        guard raft.canPropose, fence.armedEpoch == nil else {
            return .tryAgain("the cluster is still closing")
        }
        let lines: [CommandOutputLine] = [.warning(risk), .plain("this cluster will accept writes again")]
        if !dryRun {
            record(.clusterPromoted, .warning, "an operator has reopened this cluster, although \(risk)")
            alarms.reportLoss(
                "this cluster was reopened without the commits that the other site has acknowledged since "
                    + "its promotion. Their WAL is in pg_wal at that site",
                in: raft.term + 1, on: me, at: now)
            stepRaft(.propose(document.forgettingSuccessor()))
        }
        return CommandAnswer(verdict: .accepted, content: lines)
    }
}

extension ClusterDocument {
    /// Returns the document in which the follower that has taken over, if any, no longer closes the cluster.
    func forgettingSuccessor() -> ClusterDocument {
        var next = self
        (next.followers, next.successorSite) = (followers.filter { $0 != successorSite }, nil)
        return next
    }
}

import Consensus

/// The rule by which the Raft leader *pulls* WAL before its promotion: it streams the WAL that it lacks from
/// a *frozen* member, which is a standby that has stopped replication for the failover.
extension Rule {
    static let pullTail = Rule(
        name: "pull-tail",
        why: "If a member that can't be promoted has the most WAL, that WAL is fetched before the promotion.",
        applies: { node in
            guard node.needsFreeze, node.raft.canPropose, node.fence.armedEpoch == nil,
                node.postgres.state == .standby, node.postgres.report?.gate == .closed, node.mayTry(.follow),
                case .pull = node.chooseFreshest()
            else { return false }
            return true
        },
        action: { node in
            guard case .pull(let member, let position) = node.chooseFreshest() else {
                return .wait(nil)
            }
            return .pull(member, position)
        })
}

extension Node {
    /// How long one attempt to fetch WAL may last without progress. Progress in replay also counts, because
    /// Postgres fetches nothing until it has replayed the WAL that it already has.
    private static let pullTime = Duration.seconds(10)

    /// Returns the member from which to fetch WAL: the one with the most WAL beyond `position`, which is
    /// where the WAL of the member to be promoted ends. Returns nil if there is nothing worth fetching.
    ///
    /// Normally each member is tried once. With asynchronous replication, WAL that can't be fetched then
    /// counts as lag against `maximum_lag_on_failover`.
    ///
    /// With synchronous replication, the leader keeps trying members whose WAL may hold an acknowledged
    /// write: the synchronous set, and the member that was, or was about to be, the primary. Extra WAL on any
    /// other member was never acknowledged, and is not worth fetching from another region, unless this
    /// machine has a new address and so may be an old snapshot.
    ///
    /// - Parameter isBound: whether every acknowledged write must survive, which is the case with synchronous
    ///   replication unless an operator has forced the failover.
    func bestWALSource(
        _ frozen: [(MemberID, WALPosition)], beyond position: WALPosition, _ document: ClusterDocument,
        _ promotion: PromotionProgress, isBound: Bool
    ) -> (member: MemberID, position: WALPosition)? {
        var best: (member: MemberID, position: WALPosition)?
        for (member, theirs) in frozen where document.isFresher(theirs, than: best?.position ?? position) {
            // The timeline of an unfinished promotion can't be fetched, but another member's WAL may be.
            if !isBound, document.isOnUnconfirmedTimeline(theirs, of: member) { continue }
            let isOpenToAsk =
                !promotion.pulled.contains(member) || (isPulling && promotion.pull?.from == member)
            let isNear = document.member(member)?.region == document.primaryRegion
            let matters =
                isOpenToAsk && (isNear || !isBound || formerAddress != nil)
                || (isBound && mayHoldAcknowledged(member, theirs, document))
            if matters { best = (member, theirs) }
        }
        return best
    }

    /// Whether this Raft leader is fetching WAL from another member, still lacks some of that WAL, and has
    /// started or made progress within the last `pullTime`.
    var isPulling: Bool {
        guard let pull = leadership?.promotion.pull,
            now - max(pull.since, replay.advancedAt ?? pull.since) < Node.pullTime
        else { return false }
        guard let mine = postgres.report?.position, let document else { return true }
        return document.isFresher(pull.position, than: mine)
    }

    /// Makes the local Postgres stream WAL from `member`, in order to reach `position`. Returns whether the
    /// operation was started.
    mutating func beginPull(from member: MemberID, _ position: WALPosition) -> Bool {
        guard let mine = myRecord, let document, let source = document.member(member) else { return false }
        leadership?.promotion.beginPull(from: member, upTo: position, at: now)
        var upstream = document.upstream(
            for: mine, named: mine.joiningApplicationName, from: source, on: position.timeline)
        complete(&upstream)
        record(
            .pull, .notice,
            "\(me) is fetching missing WAL from \(member), up to position \(position)")
        start(.follow(upstream))
        return true
    }
}

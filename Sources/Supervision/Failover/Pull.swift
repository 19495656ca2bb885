import Consensus

// Before its promotion, a leader fetches the WAL that it lacks from a frozen member.

extension Rule {
    static let pullTail = Rule(
        name: "pull-tail",
        why: "If a member that can't be promoted has the most WAL, that WAL is fetched before the promotion.",
        applies: { node in
            guard node.needsFreeze, node.raft.canPropose, node.armedEpoch == nil,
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
    /// The timeout of one pull without progress. Postgres fetches nothing before it has replayed what it has.
    static let pullTime = Duration.seconds(10)

    /// The member to pull from: the one with the most WAL beyond `position`, that of the chosen successor.
    ///
    /// Each member is tried once. In mode `off`, WAL that can't be fetched counts against the allowed lag. In
    /// quorum modes the leader keeps trying where the WAL may hold an acknowledged write: on the synchronous
    /// set, and on the member that was, or was about to be, the primary. Extra WAL on other members was never
    /// acknowledged, and is not worth fetching from another region.
    func fullest(
        _ frozen: [(MemberID, Position)], beyond position: Position, _ document: ClusterDocument,
        _ promotion: Promotion, isBound: Bool
    ) -> (member: MemberID, position: Position)? {
        var best: (member: MemberID, position: Position)?
        for (member, theirs) in frozen where document.isFresher(theirs, than: best?.position ?? position) {
            let isOpenToAsk =
                !promotion.pulled.contains(member) || (isPulling && promotion.pull?.from == member)
            let isNear = document.member(member)?.region == document.primaryRegion
            let matters =
                isOpenToAsk && (isNear || !isBound)
                || (isBound && mayHoldAcknowledged(member, theirs, document))
            if matters { best = (member, theirs) }
        }
        return best
    }

    /// Whether this leader streams from a frozen member, within `pullTime`, and still lacks some of its WAL.
    var isPulling: Bool {
        guard let pull = leadership?.promotion.pull,
            now - max(pull.since, replay.advancedAt ?? pull.since) < Node.pullTime
        else { return false }
        guard let mine = postgres.report?.position, let document else { return true }
        return document.isFresher(pull.position, than: mine)
    }

    mutating func beginPull(from member: MemberID, _ position: Position) -> Bool {
        guard let mine = myRecord, let document, let source = document.member(member) else { return false }
        leadership?.promotion.beginPull(from: member, upTo: position, at: now)
        var upstream = document.upstream(
            for: mine, named: mine.joiningName, from: source, on: position.timeline)
        // Only a primary brings the document's list up to date.
        if let isOwn = showsOwnCertificate(member) { upstream.tls?.isOwnCertificate = isOwn }
        record(
            .pull, .notice,
            "\(me) is fetching missing WAL from \(member), up to position \(position)")
        start(.follow(upstream))
        return true
    }
}

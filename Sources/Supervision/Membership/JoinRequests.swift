import Consensus

// The joining node's side: it asks to be admitted, or to have its record corrected.

extension Rule {
    static let removed = Rule(
        name: "removed",
        why: "A removed member stops Postgres, because its data is no longer kept up to date.",
        applies: { $0.document?.wasRemoved($0.identity) == true && $0.isAlive },
        action: { .order(.stop(bound: $0.settings.stopTimeout)) })

    static let notAMember = Rule(
        name: "not-a-member",
        why: "A node that is not a member does not replicate and leaves its data directory alone.",
        applies: { !$0.isInCluster },
        action: { .wait($0.joining.refusal?.reason ?? "asking to join the cluster") })
}

extension Node {
    /// Repeats the requests to bootstrap or join a cluster, or to correct this member's record.
    mutating func seekCluster() {
        connectPeers(document)
        if let mine = myRecord {
            if mine.isDescribed(by: ownRecord) { return joining.admitted() }
            // It asks all peers to update its record: a member at an outdated address hears no leader.
            if !isLeader, joining.takeTurnToAsk(every: .seconds(1), at: now) { askToJoin() }
            return
        }
        let interval: Duration = isKeptWaiting ? .seconds(2) : .milliseconds(200)
        guard joining.takeTurnToAsk(every: interval, at: now) else { return }
        if let expected = expectedFounders { seekFounders(expected) }
        guard document != nil || bootstrap.grant == nil else { return }
        guard document != nil || !settings.seeds.isEmpty || !joining.hintedPeers.isEmpty else { return }
        // The leader must learn whether the data is another cluster's, so wait until it has been inspected.
        guard postgres.report != nil || settings.member.kind == .witness else { return }
        askToJoin()
    }

    private mutating func askToJoin() {
        var request = JoinRequest(member: ownRecord, systemIdentifier: postgres.report?.systemIdentifier)
        request.postgresMajor = settings.postgresMajor
        (request.knowsSecurity, request.knowsSources) = (true, true)
        send(.join(request), to: .everyone)
    }

    /// Nil unless this node may still bootstrap a cluster.
    private var expectedFounders: Int? {
        document == nil && (isAtHome || bootstrap.grant != nil) ? settings.bootstrapExpect : nil
    }

    /// The node is refused, or others are admitted first. It asks seldom then, or many such nodes would keep
    /// the voters from their heartbeats. A founder keeps its pace: only fresh answers stop its bootstrap.
    var isKeptWaiting: Bool {
        expectedFounders == nil && joining.waitingSince.map { now - $0 >= .seconds(3) } == true
    }

    /// Whether the document has an outdated address for this member.
    var hasMoved: Bool { myRecord.map { $0.peerAddress != settings.member.peerAddress } ?? false }

    /// What the settings say of this node.
    var ownRecord: Member {
        var member = settings.member
        member.instance = instance
        return member
    }

    mutating func takeJoinAnswer(_ answer: JoinAnswer, from sender: Sender) {
        guard myRecord == nil || hasMoved else { return }
        joining.answered(answer, by: sender.member, at: now)
        guard let host = answer.leaderAddress, let port = answer.leaderPeerPort else { return }
        if joining.hinted(PeerAddress(member: nil, host: host, port: port)) { connectPeers(document) }
    }
}

import Consensus

// This file has the joining node's side of joining a cluster. The node asks to be admitted, or to have its
// record corrected in the cluster document (the shared state that Raft replicates). The leader's side is in
// Admission.swift.

extension Rule {
    static let removed = Rule(
        name: "removed",
        why: "A removed member stops Postgres, because its data is no longer kept up to date.",
        applies: { $0.document?.wasRemoved($0.identity) == true && $0.fence.isPostgresAlive },
        action: { .order(.stop(bound: $0.settings.stopTimeout)) })

    static let notAMember = Rule(
        name: "not-a-member",
        why: "A node that is not a member does not replicate and leaves its data directory alone.",
        applies: { !$0.isInCluster },
        action: { .wait($0.joining.refusal?.reason ?? "asking to join the cluster") })
}

extension Node {
    /// Sends this node's periodic request to bootstrap or join a cluster, if a request is due. A node that is
    /// already a member sends a request only while its record in the cluster document differs from its
    /// settings.
    mutating func seekCluster() {
        connectPeers(document)
        if let mine = myRecord {
            if mine.isDescribed(by: ownRecord) { return joining.admitted() }
            // This member's record is outdated. The member sends its request to all peers, because it may not
            // know the leader: heartbeats that go to an outdated address do not reach the member.
            if !isLeader, joining.takeTurnToAsk(every: .seconds(1), at: now) { askToJoin() }
            return
        }
        let interval: Duration = isKeptWaiting ? .seconds(2) : .milliseconds(200)
        guard joining.takeTurnToAsk(every: interval, at: now) else { return }
        if let expected = expectedFounders { seekFounders(expected) }
        guard document != nil || bootstrap.grant == nil else { return }
        guard document != nil || !settings.seeds.isEmpty || !joining.hintedPeers.isEmpty else { return }
        // The leader needs the system identifier to refuse a node that has another cluster's data. A data
        // node therefore waits until the agent has inspected its data directory.
        guard postgres.report != nil || settings.member.kind == .witness else { return }
        askToJoin()
    }

    private mutating func askToJoin() {
        var request = JoinRequest(member: ownRecord, systemIdentifier: postgres.report?.systemIdentifier)
        request.postgresMajor = settings.postgresMajor
        send(.join(request), to: .everyone)
    }

    /// The number of nodes that must bootstrap the new cluster together (the setting `bootstrap_expect`). Nil
    /// if this node may not bootstrap a cluster, for example because it already belongs to one.
    private var expectedFounders: Int? {
        document == nil && (isInPrimaryRegion || bootstrap.grant != nil) ? settings.bootstrapExpect : nil
    }

    /// Whether members have been answering this node's join requests for 3 s or more without admitting the
    /// node, because it is refused or other nodes are admitted first. The node then asks less often, since
    /// the requests of many waiting nodes could delay the voters' heartbeats.
    ///
    /// This is always false for a node that may bootstrap a cluster. That node must keep asking often,
    /// because only recent answers prevent it from bootstrapping a second cluster.
    var isKeptWaiting: Bool {
        expectedFounders == nil && joining.waitingSince.map { now - $0 >= .seconds(3) } == true
    }

    /// The member record that describes this node according to its local settings, with the identifier of its
    /// state directory (`instance`). The record in the cluster document may differ.
    var ownRecord: Member {
        var member = settings.member
        member.instance = instance
        return member
    }

    mutating func handleJoinAnswer(_ answer: JoinAnswer, from sender: Sender) {
        guard myRecord == nil || hasMoved else { return }
        joining.answered(answer, by: sender.member, at: now)
        guard let host = answer.leaderAddress, let port = answer.leaderPeerPort else { return }
        if joining.hinted(PeerAddress(member: nil, host: host, port: port)) { connectPeers(document) }
    }
}

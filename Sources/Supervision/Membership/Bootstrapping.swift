import Consensus

// This file implements how nodes without data agree on the first cluster document (the shared state that Raft
// replicates) of a new cluster. These nodes are called founders. One founder proposes the document, and the
// cluster exists once every founder has saved its agreement, called a grant, on disk.

extension Node {
    private var isBlank: Bool {
        document == nil && raft.hard.accepted == nil && store.origin == nil
            && postgres.report.map { $0.state == .absent } ?? false
    }

    /// Whether this node is in the primary region. Only nodes in that region bootstrap a cluster, and nodes
    /// in other regions join it afterwards.
    var isInPrimaryRegion: Bool { settings.member.region == settings.primaryRegion }

    /// Whether a member of an existing cluster has recently answered this node. The node must not bootstrap
    /// while this is true. Otherwise founders that lost their disks would create a second cluster beside the
    /// existing one.
    private var hasHeardExistingCluster: Bool {
        joining.answeredAt.map { now - $0 <= BootstrapProgress.messageLifetime } ?? false
    }

    mutating func seekFounders(_ expected: Int) {
        var hello = BootstrapGreeting(member: ownRecord, expected: expected, isBlank: isBlank)
        if settings.source != nil { hello.hasSource = true }
        if !settings.seeds.isEmpty {
            emit(.send(PeerMessage(cluster: nil, body: .founder(hello)), to: .everyone))
        }
        bootstrap.forgetSilentFounders(at: now)
        if let grant = bootstrap.grant {
            // This node has agreed to a proposal. If the node that made the proposal stays silent, it may
            // have failed. Any founder that has the proposal on disk can then complete the bootstrap.
            let isMine = grant.proposer == me
            if isMine || now - bootstrap.proposerHeardAt >= Node.proposerTimeout {
                advanceBootstrapProposal(grant)
            }
            return
        }
        guard isBlank, !hasHeardExistingCluster, now - startedAt >= settlingTime else { return }
        let founders = foundersKnown(expected)
        if founders.count == expected, proposer(of: founders) == me { propose(founders) }
    }

    /// Returns up to `expected` nodes that would bootstrap the cluster now, all from one region. Nodes that
    /// may become the primary come first, and each group is sorted by name.
    ///
    /// If `primary_region` is not set, several regions may have enough founders. Of those regions, the one
    /// with the alphabetically first member name bootstraps the cluster, and the nodes of the other regions
    /// join it.
    private func foundersKnown(_ expected: Int) -> [Member] {
        let others = bootstrap.blankFounders(expecting: expected, withSource: settings.source != nil)
        let known = ([ownRecord] + others).sorted { $0.id < $1.id }
        let first = known.first { one in known.count { $0.region == one.region } >= expected }
        let region = first?.region ?? settings.primaryRegion
        let there = known.filter { $0.region == region }
        return Array((there.filter { !$0.neverLeads } + there.filter(\.neverLeads)).prefix(expected))
    }

    /// Returns the founder that must propose the new cluster. That is the first of `founders`, which always
    /// becomes a voter. Returns nil if no founder may become the primary. The only founder of a one-node
    /// cluster may become the primary regardless of its tags, if it is a data node.
    private func proposer(of founders: [Member]) -> MemberID? {
        guard let first = founders.first else { return nil }
        let leads = founders.count == 1 ? first.kind == .data : !first.neverLeads
        return leads ? first.id : nil
    }

    /// How long this node waits after its start before it proposes a cluster. The wait lets slower founders
    /// announce themselves, so that all nodes choose the same founders.
    private var settlingTime: Duration { settings.seeds.isEmpty ? .zero : .seconds(1) }

    private mutating func propose(_ founders: [Member]) {
        let members = founders.sorted { $0.id < $1.id }
        // With an even number of founders, the last founder gets no vote. An even number of voters tolerates
        // no more failures than the next smaller odd number, and has one more voter that can fail.
        let voters = founders.count.isMultiple(of: 2) ? founders.dropLast() : founders[...]
        var document = ClusterDocument(
            clusterID: settings.clusterName + "-" + instance, clusterName: settings.clusterName,
            members: members, voters: Voters(voters.map(\.id)),
            primaryRegion: settings.primaryRegion, lease: settings.lease,
            maximumLagOnFailover: settings.initial.maximumLagOnFailover ?? 0,
            credentials: settings.credentials,
            synchronousMode: settings.initial.mode ?? .off)
        document = document.changing(settings.initial, by: settings)
        // A running cluster turns TLS on in stages. A new cluster can start at the final stage, because no
        // member is running with other TLS settings yet.
        var security = document.security ?? SecurityConfiguration(key: settings.freshKey)
        (security.revision, security.tls) = (1, security.wantsTLS ? .required : .off)
        (security.access, security.isolatesApplications) = (settings.adoptedAccess, true)
        (document.security, document.hasPeerOperator) = (security, true)
        if let login = settings.source {
            document.source = StandbySource(login: login)
            document.keepsOperatorPassword = !settings.namesOperatorPassword
        }
        let proposal = BootstrapProposal(document: document, proposer: me)
        bootstrap.agree(to: proposal)
        bootstrap.agreed(me)
        persist()
        record(
            .founding, .notice,
            "proposing a new cluster of \(members.map(\.id.name).joined(separator: ", "))")
        advanceBootstrapProposal(proposal)
    }

    /// How long the other founders wait for a message from the proposing founder before they complete its
    /// proposal themselves.
    private static let proposerTimeout: Duration = .seconds(3)

    /// Returns the other founders that are not yet known to have agreed to `proposal`. The founder that made
    /// the proposal is never included, because it saved its own agreement on disk before it sent the
    /// proposal.
    private func missingGrants(_ proposal: BootstrapProposal) -> [MemberID] {
        proposal.founders.filter { $0 != me && $0 != proposal.proposer && !bootstrap.hasAgreed($0) }
    }

    /// Sends `proposal` to the peers if any founder has not agreed to it yet. Once all founders have agreed
    /// and this node's own agreement is on disk, creates the cluster by installing the proposed cluster
    /// document.
    private mutating func advanceBootstrapProposal(_ proposal: BootstrapProposal) {
        let missing = missingGrants(proposal)
        if !missing.isEmpty {
            sendWhenDurable(
                .send(PeerMessage(cluster: nil, body: .foundingProposal(proposal)), to: .everyone))
        }
        guard store.ledger.isClean, missing.isEmpty else { return }
        let entry = Entry(version: Version(term: 0, index: 1), document: proposal.document)
        stepRaft(.install(entry))
        let offer = Message.offer(term: 0, entry, committed: entry.version)
        sendWhenDurable(.send(PeerMessage(cluster: clusterID, body: .consensus(offer)), to: .everyone))
        connectPeers(document)
        record(.founded, .notice, "cluster \(proposal.document.clusterID) was created")
    }

    mutating func handleFounderHello(
        _ hello: BootstrapGreeting, from sender: Sender, on channel: InboundLinkID?
    ) {
        guard hello.member.id == sender.member, hello.member.instance == sender.instance else { return }
        if document != nil {
            redirect(on: channel, refusal: nil)
            return
        }
        bootstrap.heard(hello, at: now)
    }

    /// Handles a founder's proposal for a new cluster, and replies if this node agrees. A node only ever
    /// agrees to one proposal, the first acceptable one that lists the node as a founder, so that it can't
    /// help to create two clusters.
    mutating func handleBootstrapProposal(
        _ proposal: BootstrapProposal, from sender: Sender, on channel: InboundLinkID?
    ) {
        guard proposal.document.clusterName == settings.clusterName,
            proposal.document.instance(of: me) == instance,
            proposal.document.instance(of: sender.member) == sender.instance,
            settings.bootstrapExpect == proposal.founders.count
        else { return }
        if proposal.proposer == sender.member { bootstrap.heardProposer(at: now) }
        if bootstrap.grant == nil {
            guard isBlank, !hasHeardExistingCluster else { return }
            bootstrap.agree(to: proposal)
            persist()
        }
        guard bootstrap.grant == proposal, let channel else { return }
        sendWhenDurable(
            .send(
                PeerMessage(cluster: nil, body: .foundingGrant(cluster: proposal.document.clusterID)),
                to: .channel(channel)))
    }

    mutating func handleBootstrapGrant(_ cluster: String, from sender: Sender) {
        guard let grant = bootstrap.grant, grant.document.clusterID == cluster, document == nil,
            grant.document.instance(of: sender.member) == sender.instance, !bootstrap.hasAgreed(sender.member)
        else { return }
        bootstrap.agreed(sender.member)
        advanceBootstrapProposal(grant)
    }

    var seekingReason: String {
        if let refusal = joining.refusal { return refusal.reason }
        if let grant = bootstrap.grant {
            let missing = missingGrants(grant)
            if missing.isEmpty, grant.proposer == me {
                return "saving the new cluster's membership in this node's state file"
            }
            return grant.proposer == me
                ? "waiting for \(missing.map(\.name).joined(separator: ", ")) to agree to bootstrap a "
                    + "new cluster"
                : "waiting for \(grant.proposer) to bootstrap the new cluster, which this node has "
                    + "agreed to join"
        }
        if hasHeardExistingCluster { return "a cluster exists already: asking to join it" }
        guard let expected = settings.bootstrapExpect else { return "looking for a cluster to join" }
        let (region, home) = (settings.member.region, settings.primaryRegion)
        guard isInPrimaryRegion else {
            return
                "looking for a cluster to join. This node does not bootstrap one, because it is in "
                + "region \(region) and primary_region is \(home)"
        }
        let founders = foundersKnown(expected)
        if founders.count == expected, proposer(of: founders) == nil {
            return
                "none of the bootstrap nodes may become the primary "
                + "(\(founders.map(\.id.name).joined(separator: ", "))): all are witnesses, or "
                + "tagged nofailover or priority=0"
        }
        if expected == 1 { return "looking for a cluster to join" }
        return
            "found \(founders.count) of the \(expected) nodes that bootstrap_expect asks for "
            + "in region \(home)"
            + (bootstrap.isDivided(withSource: settings.source != nil)
                ? ". Only some of the nodes have standby_source set: "
                    + "standby_source must be set on all of them, or on none" : "")
    }
}

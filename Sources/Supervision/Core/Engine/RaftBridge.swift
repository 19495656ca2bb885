import Consensus

/// Sends messages to the other members, and chooses the peers to which the agent keeps connections (links).
extension Node {
    /// Returns the effect that sends a Raft message to `member`.
    ///
    /// Depending on its kind, the message also carries the leader's announcement about the primary
    /// (`beacon`), the leader's list of all members' status reports (`roster`), or this member's own status
    /// (`report`). An answer goes back on the connection that `member` opened, if there is one.
    mutating func dispatch(_ message: Message<ClusterDocument>, to member: MemberID) -> NodeEffect {
        var envelope = PeerMessage(cluster: clusterID, body: .consensus(message))
        envelope.alarmVersion = alarms.openVersion
        switch message {
        case .append:
            envelope.beacon = currentBeacon()
            envelope.roster = rosterDue(for: member)
        case .timeoutNow, .release:
            envelope.beacon = currentBeacon()
        case .appendAnswer, .offer:
            // The attached status report tells the recipient that this member is alive and where its WAL
            // ends, even while the cluster has no leader.
            envelope.report = ownReport()
        case .preVote, .vote, .voteAnswer: break
        }
        switch message {
        case .appendAnswer, .voteAnswer:
            guard let channel = peers.channel(of: member) else {
                return .send(envelope, to: .member(member))
            }
            return .send(envelope, to: .channel(channel))
        case .preVote, .vote, .append, .timeoutNow, .release, .offer:
            return .send(envelope, to: .member(member))
        }
    }

    var clusterID: String? { view.clusterID ?? raft.hard.accepted?.document.clusterID }

    /// Sends the committed cluster document to the members that were just removed, so that they learn of
    /// their removal. This is the last message before the connections to those members are closed.
    mutating func tellRemovedMembers(_ entry: Entry<ClusterDocument>) {
        let document = entry.document
        for gone in document.removed
        where document.member(gone.id) == nil && peers.links.contains(where: { $0.member == gone.id }) {
            let offer = Message.offer(term: raft.term, entry, committed: entry.version)
            send(.consensus(offer), to: .member(gone.id))
        }
    }

    /// Updates the list of addresses to which the agent keeps connections. The list covers all other members
    /// in the cluster document. A node that the document does not list, or whose address has changed, also
    /// connects to the seed addresses in its settings and to the addresses that peers have redirected it to.
    mutating func connectPeers(_ document: ClusterDocument?) {
        let forced = raft.isGenerationCommitted ? nil : raft.hard.accepted?.document.members
        let newer = relocation.binding?.members ?? forced ?? []
        var addresses = (document?.members ?? []).filter { $0.id != me }.map { member in
            (newer.first { $0.id == member.id } ?? member).peerAddress
        }
        if let document, document.instance(of: me) == instance, !hasMoved || relocation.binding != nil {
            addresses += document.leftBehind.map(\.peerAddress)
        } else if hasMoved, raft.hasLeaderTimedOut, forced == nil {
            // Members may have swapped addresses, so no particular member is expected at any of these
            // addresses.
            addresses = (addresses + claimants.map(\.peerAddress) + settings.seeds + joining.hintedPeers).map
            {
                PeerAddress(member: nil, host: $0.host, port: $0.port)
            }
        } else {
            addresses += settings.seeds + joining.hintedPeers
        }
        if let own = addressToSearch, !addresses.contains(own) { addresses.append(own) }
        if peers.link(to: addresses) { emit(.connect(peers.links)) }
    }

    mutating func send(_ body: PeerMessage.Body, to destination: MessageDestination) {
        emit(.send(PeerMessage(cluster: clusterID, body: body), to: destination))
    }
}

extension Raft.StepDownReason {
    /// The reason for stepping down, worded for the event "pg1 is no longer the Raft leader of term 7: …".
    var text: String {
        switch self {
        case .higherTerm: "a newer Raft term has begun"
        case .lostMajority: "it can't reach a majority of the voters"
        case .released: "it released the leadership"
        case .asked: "it stepped down"
        case .notAVoter: "it is no longer a voter"
        }
    }
}

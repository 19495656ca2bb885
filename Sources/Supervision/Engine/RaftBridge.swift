import Consensus

/// What this node sends to its peers, and over which links.
extension Node {
    /// Wraps a Raft message with its beacon, roster or report, and picks the link for its kind.
    mutating func dispatch(_ message: Message<ClusterDocument>, to member: MemberID) -> NodeEffect {
        var envelope = Envelope(cluster: clusterID, body: .consensus(message))
        envelope.alarmVersion = alarms.openVersion
        switch message {
        case .append:
            envelope.beacon = currentBeacon()
            envelope.roster = rosterDue(for: member)
        case .timeoutNow, .release:
            envelope.beacon = currentBeacon()
        case .appendAnswer, .offer:
            // The report lets members know each other's presence and WAL position even without a leader.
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

    /// Sends the committed document to members that were just removed. It is the last message before their
    /// links close.
    mutating func tellRemovedMembers(_ entry: Entry<ClusterDocument>) {
        let document = entry.document
        for gone in document.removed
        where document.member(gone.id) == nil && peers.links.contains(where: { $0.member == gone.id }) {
            let offer = Message.offer(term: raft.term, entry, committed: entry.version)
            send(.consensus(offer), to: .member(gone.id))
        }
    }

    /// Keeps links to all members of the document. A node that is not listed, or has moved, also uses the
    /// addresses from its settings and from redirects.
    mutating func connectPeers(_ document: ClusterDocument?) {
        let forced = raft.isGenerationCommitted ? nil : raft.hard.accepted?.document.members
        let newer = relocation.binding?.members ?? forced ?? []
        var addresses = (document?.members ?? []).filter { $0.id != me }.map { member in
            (newer.first { $0.id == member.id } ?? member).peerAddress
        }
        if let document, document.instance(of: me) == instance, !hasMoved || relocation.binding != nil {
            addresses += document.leftBehind.map(\.peerAddress)
        } else if hasMoved, raft.isForsaken, forced == nil {
            // Members may have taken each other's addresses, so any of them may answer at each.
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

    mutating func send(_ body: Envelope.Body, to destination: Destination) {
        emit(.send(Envelope(cluster: clusterID, body: body), to: destination))
    }
}

extension Raft.StepDownReason {
    /// The reason in an event, after the former leader's name.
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

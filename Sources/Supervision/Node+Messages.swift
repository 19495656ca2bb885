import Consensus

/// Checks the messages that arrive from other agents, and passes each one to its handler.
extension Node {
    /// Handles one incoming message. Messages from another cluster, from a duplicate of a member's machine,
    /// or from a member that was restored to an older state are filtered out first.
    ///
    /// - Parameter channel: the connection on which the message arrived if the sender opened it, and nil if
    ///   this node opened it.
    mutating func receive(
        _ envelope: PeerMessage, from sender: Sender, at origin: SenderConnectionInfo,
        on channel: InboundLinkID?
    ) {
        if let document, let cluster = envelope.cluster, cluster != document.clusterID {
            record(.wrongCluster, .warning, "\(sender.member) belongs to another cluster (\(cluster))")
            return
        }
        clearSuspicionIfQuorumForced(envelope, from: sender, origin)
        let place = whereabouts(of: sender, origin)
        if place == .doubtful || envelope.isFromDuplicate == true {
            return rejectSuspectedDuplicate(sender, origin, on: channel)
        }
        if place == .home, isMember(sender) { duplicates.noteHeardAtRecordedAddress(sender, at: now) }
        if let verdict = envelope.duplicate, channel == nil, isMember(sender) {
            return handleDuplicateNotice(verdict)
        }
        if duplicates.original != nil { return }
        if let channel { peers.linked(by: sender.member, on: channel) }
        if document?.isFormer(sender) == true, case .consensus(let message) = envelope.body,
            !raft.isOutdated(by: message)
        {
            return tellRemoved(channel)
        }
        noteSenderProcess(of: sender, nil)
        guard passesRollbackCheck(envelope, from: sender, isAtHome: place == .home, on: channel) else {
            return
        }
        handle(envelope, from: sender, on: channel)
    }

    private mutating func handle(_ envelope: PeerMessage, from sender: Sender, on channel: InboundLinkID?) {
        switch envelope.body {
        case .join(let request): handleJoinRequest(request, from: sender, on: channel)
        case .joinAnswer(let answer): handleJoinAnswer(answer, from: sender)
        case .founder(let hello): handleFounderHello(hello, from: sender, on: channel)
        case .foundingProposal(let proposal): handleBootstrapProposal(proposal, from: sender, on: channel)
        case .foundingGrant(let cluster): handleBootstrapGrant(cluster, from: sender)
        case .consensus(let message):
            guard accepts(sender, message), !isBarredByBinding(message, from: sender) else { return }
            // A vote counts only if it arrives on the connection that this candidate opened to the voter's
            // address in the cluster document (`channel` is then nil). This keeps a copy of the voter's
            // machine at another address from voting.
            if case .voteAnswer = message, channel != nil { return }
            if raft.isOfThisGeneration(message) { handleAttachments(envelope, from: sender) }
            stepRaft(.received(message, from: sender))
        case .freeze(let term):
            if isMember(sender) { handleFreezeRequest(term, from: sender) }
        case .frozen(let answer):
            guard isMember(sender), isOfThisSystem(answer, from: sender.member) else { return }
            leadership?.promotion.heard(answer, from: sender.member)
        case .command(let id, let command):
            if isMember(sender) { handleForwarded(command, id: id, from: sender, on: channel) }
        case .commandAnswer(let id, let answer): handleAnswer(answer, id: id)
        case .news:
            // A peer can remind this member of the alarms that its previous agent had raised. The reminder
            // is handled before the membership check, because a new machine has no committed cluster document
            // yet.
            if let keys = envelope.formerAlarms {
                alarms.reminded(of: keys.filter { $0.member == me.name }, at: now)
            }
            guard isMember(sender) else { return }
            if let report = envelope.report { hear(report, from: sender) }
            noteSenderProcess(of: sender, envelope.claim)
            if envelope.alarms != nil { compareAlarms(in: envelope, with: sender.member) }
            if let word = envelope.rollCall { handle(word, from: sender, on: channel) }
        case .question, .reply, .rolledBack: break
        }
    }

    /// Sends the committed cluster document to a former member. A node that was unreachable while it was
    /// removed, or dropped by `matriarch quorum force`, believes that it is a member until it sees this
    /// document.
    private mutating func tellRemoved(_ channel: InboundLinkID?) {
        guard let channel, let entry = raft.hard.committed else { return }
        let offer = Message.offer(term: entry.version.term, entry, committed: entry.version)
        send(.consensus(offer), to: .channel(channel))
    }

    /// Returns whether a Raft message from `sender` may be passed to Raft.
    ///
    /// Messages from known members are accepted. An unknown sender is accepted only if its message carries a
    /// cluster document that lists the sender and belongs to this node's cluster. If this node has no cluster
    /// document yet and has not agreed to a bootstrap, the carried document must also list this node.
    private func accepts(_ sender: Sender, _ message: Message<ClusterDocument>) -> Bool {
        let known = raft.hard.accepted?.document
        if known?.instance(of: sender.member) == sender.instance { return true }
        // `matriarch quorum force` starts a new generation of terms with other voters. The member that
        // started it must still hear members of the old generation, to learn whether they have a working
        // leader.
        if isMember(sender), !raft.isOfThisGeneration(message) { return true }
        let entry: Entry<ClusterDocument>? =
            switch message {
            case .append(let append): append.entry
            case .offer(_, let entry, _): entry
            case .preVote, .vote, .voteAnswer, .appendAnswer, .timeoutNow, .release: nil
            }
        guard let document = entry?.document, document.clusterName == settings.clusterName,
            document.instance(of: sender.member) == sender.instance
        else { return false }
        if let origin = store.origin, origin.cluster != document.clusterID { return false }
        if let known { return known.clusterID == document.clusterID }
        if let grant = bootstrap.grant { return grant.document.clusterID == document.clusterID }
        return document.instance(of: me) == instance
    }

    /// Processes the data attached to a Raft message: the sender's status (`report`), the leader's
    /// announcement about the primary (`beacon`), and the leader's list of all members' status reports
    /// (`roster`).
    private mutating func handleAttachments(_ envelope: PeerMessage, from sender: Sender) {
        if let report = envelope.report { hear(report, from: sender) }
        compareAlarms(in: envelope, with: sender.member)
        guard var beacon = envelope.beacon, beacon.term >= raft.term else { return }
        if let system = beacon.system, system != document?.systemIdentifier {
            beacon = PrimaryAnnouncement(term: beacon.term, sequence: beacon.sequence)
        }
        if let times = beacon.closing { switchover.heard(times, releasing: beacon.term, at: now) }
        if let position = beacon.final {
            switchover.heardFinal(position, releasing: beacon.term)
            slots.heard(beacon)
        }
        guard case .consensus(.append) = envelope.body, peers.heard(beacon, at: now) else { return }
        rejoin.heard(beacon, whileJoining: isJoiningAtRest)
        noteSlots(beacon)
        archiving.heard(beacon)
        interruptions.heard(beacon, within: raft.timings.heartbeat, at: now)
        for line in envelope.roster ?? [] where line.member != me {
            peers.heard(line, at: now)
            if let seen = line.witnessed { recordSeenSequence(seen) }
        }
    }

    mutating func hear(_ report: MemberReport, from sender: Sender) {
        remind(sender, whoReports: report)
        peers.heard(ReceivedMemberReport(member: sender.member, report: report, at: now, nonce: sender.nonce))
    }
}

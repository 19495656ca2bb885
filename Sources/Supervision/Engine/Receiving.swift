import Consensus

/// Messages from peers.
extension Node {
    mutating func receive(
        _ envelope: Envelope, from sender: Sender, at origin: LinkOrigin, on channel: Channel?
    ) {
        if let document, let cluster = envelope.cluster, cluster != document.clusterID {
            record(.wrongCluster, .warning, "\(sender.member) belongs to another cluster (\(cluster))")
            return
        }
        pardonIfForced(envelope, from: sender, origin)
        let place = whereabouts(of: sender, origin)
        if place == .doubtful || envelope.isFromDuplicate == true {
            return turnAway(sender, origin, on: channel)
        }
        if place == .home, isMember(sender) { duplicates.heardAtHome(sender, at: now) }
        if let verdict = envelope.duplicate, channel == nil, isMember(sender) { return take(verdict) }
        if duplicates.original != nil { return }
        if let channel { peers.linked(by: sender.member, on: channel) }
        if document?.isFormer(sender) == true, case .consensus(let message) = envelope.body,
            !raft.isOutdated(by: message)
        {
            return tellRemoved(channel)
        }
        noteVoice(of: sender, nil)
        guard passesRollbackCheck(envelope, from: sender, isAtHome: place == .home, on: channel) else {
            return
        }
        take(envelope, from: sender, on: channel)
    }

    private mutating func take(_ envelope: Envelope, from sender: Sender, on channel: Channel?) {
        switch envelope.body {
        case .join(let request): takeJoin(request, from: sender, on: channel)
        case .joinAnswer(let answer): takeJoinAnswer(answer, from: sender)
        case .founder(let hello): takeFounder(hello, from: sender, on: channel)
        case .foundingProposal(let proposal): takeProposal(proposal, from: sender, on: channel)
        case .foundingGrant(let cluster): takeGrant(cluster, from: sender)
        case .consensus(let message):
            guard accepts(sender, message), !isBarredByBinding(message, from: sender) else { return }
            // A vote counts only on the link that the candidate itself opened to the voter's address on
            // record.
            if case .voteAnswer = message, channel != nil { return }
            if raft.isOfThisGeneration(message) { attend(envelope, from: sender) }
            drive(.received(message, from: sender))
        case .freeze(let term):
            if isMember(sender) { takeFreeze(term, from: sender) }
        case .frozen(let answer):
            guard isMember(sender), isOfThisSystem(answer, from: sender.member) else { return }
            leadership?.promotion.heard(answer, from: sender.member)
        case .command(let id, let command):
            if isMember(sender) { takeForwarded(command, id: id, from: sender, on: channel) }
        case .commandAnswer(let id, let answer): takeAnswer(answer, id: id)
        case .news:
            // A new machine is reminded before it has a committed document.
            if let keys = envelope.formerAlarms {
                alarms.reminded(of: keys.filter { $0.member == me.name }, at: now)
            }
            guard isMember(sender) else { return }
            if let report = envelope.report { hear(report, from: sender) }
            noteVoice(of: sender, envelope.claim)
            if envelope.alarms != nil { compareAlarms(in: envelope, with: sender.member) }
            if let word = envelope.rollCall { take(word, from: sender, on: channel) }
        case .question, .reply, .rolledBack: break
        }
    }

    /// A member that was away while it was removed, or left behind, still believes that it is a member. The
    /// committed document tells it otherwise.
    private mutating func tellRemoved(_ channel: Channel?) {
        guard let channel, let entry = raft.hard.committed else { return }
        let offer = Message.offer(term: entry.version.term, entry, committed: entry.version)
        send(.consensus(offer), to: .channel(channel))
    }

    /// Whether to accept a Raft message. Members are accepted, and so is a sender whose document admits this
    /// node or lists the sender in this cluster.
    private func accepts(_ sender: Sender, _ message: Message<ClusterDocument>) -> Bool {
        let known = raft.hard.accepted?.document
        if known?.instance(of: sender.member) == sender.instance { return true }
        // A member that begins a new generation must hear whether the old generation is still alive.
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

    /// Takes the beacon, the report and the roster that come with a Raft message.
    private mutating func attend(_ envelope: Envelope, from sender: Sender) {
        if let report = envelope.report { hear(report, from: sender) }
        compareAlarms(in: envelope, with: sender.member)
        guard var beacon = envelope.beacon, beacon.term >= raft.term else { return }
        if let system = beacon.system, system != document?.systemIdentifier {
            beacon = Beacon(term: beacon.term, sequence: beacon.sequence)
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
        writeTrail.heard(beacon, within: raft.timings.heartbeat, at: now)
        for line in envelope.roster ?? [] where line.member != me {
            peers.heard(line, at: now)
            if let seen = line.witnessed { witness(seen) }
        }
    }

    mutating func hear(_ report: MemberReport, from sender: Sender) {
        remind(sender, whoReports: report)
        peers.heard(HeardReport(member: sender.member, report: report, at: now, nonce: sender.nonce))
    }
}

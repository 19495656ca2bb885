public import Consensus

// A clone of a virtual machine has its original's name, instance and secret. The agent that answers at the
// address on record is the member, and nothing that another one says reaches the rules
// (protocol: Duplicate machines).

extension Rule {
    static let duplicateMachine = Rule(
        name: "duplicate-machine",
        why: "This machine is a duplicate (such as a cloned VM) of a running member, so it can't join "
            + "and runs no Postgres.",
        remedy: Node.ownRemedy,
        applies: { $0.duplicates.original != nil },
        action: { node in
            if node.isAlive {
                return .kill(
                    "this machine is a duplicate of a member, such as a cloned VM")
            }
            return node.isStopping ? node.farewell : .wait(node.duplicateReason)
        })
}

extension Node {
    /// Where the sender of a message is.
    enum Whereabouts {
        /// At its address on record, or not a member.
        case home
        /// At another address, and nothing has answered at the one on record for a while.
        case moved
        /// Not the agent that answers at the address on record, as far as is known now.
        case doubtful
    }

    fileprivate static let duplicateRemedy =
        "switch off the copy (the duplicate machine). To use it as a separate cluster instead, follow "
        + "the manual's page on snapshots. To use it as a new member, give it another node_name and "
        + "an empty state_directory"
    fileprivate static let ownRemedy =
        duplicateRemedy
        + ". Matriarch takes this machine for the copy. If you know that it is really the original, it "
        + "may have commits that the other machine lacks. In that case, switch off the other machine "
        + "instead. Then run `matriarch quorum force` on this one"
    /// The links to the addresses on record are open by then, and a copy has found its original.
    private static let (dialTime, searchTime) = (Duration.seconds(2), Duration.seconds(10))
    /// A refused machine speaks at least every five seconds, so its alarm ends this long after its last word.
    private static let alarmTime = Duration.seconds(20)

    /// This member takes no part in elections, and believes no message.
    var isExcluded: Bool { rollback.isRolledBack || duplicates.original != nil }

    /// A member must have been silent at its address on record for so long before it is heard at another.
    var silenceBeforeMove: Duration { max(raft.timings.lease, Node.dialTime) }

    /// The address that this member had on record when the agent started, if it runs at another.
    var formerAddress: PeerAddress? {
        addressAtStart.flatMap { $0.isSamePlace(as: settings.member.peerAddress) ? nil : $0 }
    }

    var isSoleVoter: Bool { document?.voters.all == [me] }
    private var hearsAnotherMember: Bool { peers.reports.contains { isReachable($0.member) } }

    private func resident(for sender: Sender, _ origin: LinkOrigin) -> BootNonce? {
        guard !origin.links.isEmpty, let recorded = document?.member(sender.member)?.peerAddress else {
            return nil
        }
        return origin.links.first { $0.address.isSamePlace(as: recorded) }?.agent
    }

    func whereabouts(of sender: Sender, _ origin: LinkOrigin) -> Whereabouts {
        guard let record = document?.member(sender.member), record.instance == sender.instance else {
            return .home
        }
        if let resident = resident(for: sender, origin) {
            return resident == sender.nonce ? .home : .doubtful
        }
        if duplicates.isConfirmed(sender) { return .doubtful }
        guard let declared = origin.declared, !declared.isSamePlace(as: record.peerAddress) else {
            return .home
        }
        let isSilent = duplicates.lastAtHome(sender.member).map { now - $0 >= silenceBeforeMove }
        return isSilent != false && now - startedAt >= Node.dialTime ? .moved : .doubtful
    }

    /// Whether the daemon may answer a request of this peer that does not pass through the node.
    public func isMemberItself(_ sender: Sender, _ origin: LinkOrigin) -> Bool {
        whereabouts(of: sender, origin) != .doubtful
    }

    /// A refused agent is heard again once an operator has forced a quorum there, and no other agent leads.
    mutating func pardonIfForced(_ envelope: Envelope, from sender: Sender, _ origin: LinkOrigin) {
        guard case .consensus(let message) = envelope.body, raft.isOutdated(by: message), isForsaken,
            resident(for: sender, origin) == nil
        else { return }
        duplicates.forget(sender)
    }

    /// Drops a message of an agent that is not the member. A confirmed duplicate is told so.
    mutating func turnAway(_ sender: Sender, _ origin: LinkOrigin, on channel: Channel?) {
        guard let resident = resident(for: sender, origin), resident != sender.nonce,
            let recorded = document?.member(sender.member)?.peerAddress
        else { return }
        duplicates.heard(sender, from: address(of: origin, besides: recorded), beside: resident, at: now)
        guard duplicates.takeTurnToAnswer(sender, at: now) else { return }
        // If the member's machine has only rebooted, this message makes the stale link to it close.
        guard duplicates.isConfirmed(sender) else { return send(.news, to: .member(sender.member)) }
        guard let channel else { return }
        var envelope = Envelope(cluster: clusterID, body: .news)
        envelope.duplicate = DuplicateVerdict(nonce: sender.nonce, original: recorded)
        emit(.send(envelope, to: .channel(channel)))
    }

    /// A copy whose `node_address` is a name declares its original's address.
    private func address(of origin: LinkOrigin, besides recorded: PeerAddress) -> String {
        guard let declared = origin.declared, !declared.isSamePlace(as: recorded) else {
            return origin.host ?? "an unknown address"
        }
        return declared.host == recorded.host
            ? "\(declared.host) (peer_port \(declared.port))" : declared.host
    }

    // MARK: finding out that this machine is the copy

    /// The agent dials its own address on record, where it should find itself or nobody.
    var addressToSearch: PeerAddress? {
        (addressOfOriginal ?? abandonedAddress).map { PeerAddress(member: nil, host: $0.host, port: $0.port) }
    }

    /// If an agent with this one's name answers there, this machine is the copy.
    private var addressOfOriginal: PeerAddress? {
        if let original = duplicates.original { return original }
        // Members that have accepted a sole voter's move would not find their way back to the original.
        let isAccepted = formerAddress != nil && !hasMoved && isSoleVoter && hearsAnotherMember
        if now - startedAt < Node.searchTime, !isAccepted { return addressAtStart }
        return hasMoved ? myRecord?.peerAddress : nil
    }

    /// The old machine may be booted after the move. Either machine may have writes then, so neither yields.
    private var abandonedAddress: PeerAddress? {
        guard let former = formerAddress,
            document?.members.contains(where: { $0.peerAddress.isSamePlace(as: former) }) == false
        else { return nil }
        return former
    }

    /// - Parameter dialled: nil when the other agent has opened the connection.
    mutating func metNamesake(_ agent: BootNonce, _ origin: LinkOrigin, dialled: PeerAddress?) {
        if let dialled, addressOfOriginal?.isSamePlace(as: dialled) == true {
            return refuseOwnMachine(for: dialled)
        }
        guard duplicates.original == nil, let recorded = myRecord?.peerAddress, !hasMoved else { return }
        let address = dialled?.host ?? address(of: origin, besides: recorded)
        duplicates.metNamesake(Sender(member: me, instance: instance, nonce: agent), from: address, at: now)
    }

    /// The verdict counts when it names the address that this member has on record too: a peer with an older
    /// document can't tell a move from a copy. A sole voter records any address by itself, so the verdict
    /// also counts if no member follows it. An open primary gives its members time to connect first.
    mutating func take(_ verdict: DuplicateVerdict) {
        let isUnfollowed = isSoleVoter && !hearsAnotherMember
        guard verdict.nonce == nonce,
            myRecord?.peerAddress.isSamePlace(as: verdict.original) == true
                || duplicates.original != nil
                || isUnfollowed && (!isOpen || now - startedAt >= Node.searchTime)
        else { return }
        refuseOwnMachine(for: verdict.original)
    }

    /// The state file keeps the verdict. Otherwise a copy that restarts while its original is down would pass
    /// for a member that has moved.
    private mutating func refuseOwnMachine(for original: PeerAddress) {
        let isNew = duplicates.original == nil
        drive(.stepDown)
        duplicates.originalAnswered(at: original, now)
        if isNew { persist() }
    }

    /// With each beat a refused machine shows the members that it still runs, which keeps their alarm up.
    mutating func speakAsDuplicate() {
        connectPeers(document)
        guard joining.takeTurnToAsk(every: .seconds(1), at: now) else { return }
        var envelope = Envelope(cluster: clusterID, body: .news)
        envelope.isFromDuplicate = true
        emit(.send(envelope, to: .everyone))
    }

    /// Why `quorum force` must not make a member of this copy now.
    var livingOriginal: String? {
        guard let original = duplicates.original, let seen = duplicates.originalSeenAt,
            now - seen < Node.alarmTime
        else { return nil }
        return "the command is refused: this machine is a copy of \(me)'s machine, and the original "
            + "answered at \(original.host) a moment ago. Normally, keep the original and switch off "
            + "this copy. If you are sure that you need the data on this copy, switch off the original "
            + "permanently instead. Then wait \(Node.alarmTime.wholeSeconds) s, and repeat the command"
    }

    // MARK: what operators see

    fileprivate var duplicateReason: String? {
        duplicates.original.map {
            "this machine is a copy of \(me)'s machine (such as a cloned virtual machine): another "
                + "machine with the same identity has answered at "
                + "\($0.host)"
        }
    }

    var duplicateBlockage: Explanation.Blockage? {
        duplicateReason.map { .init(reason: $0, remedy: Node.ownRemedy) }
    }

    /// The leader raises the alarm for each copy. A copy of the leader may speak only to the others.
    var duplicateProblems: [Problem] {
        if let duplicateReason {
            return [.alarm(.duplicateMachine, of: me.name, duplicateReason, remedy: Node.ownRemedy)]
        }
        var found: [Problem] = []
        for suspect in duplicates.suspects
        where suspect.isConfirmed && now - suspect.lastHeard < Node.alarmTime {
            let member = suspect.sender.member
            let isAtOldAddress = member == me && suspect.address == abandonedAddress?.host
            guard [me, member, nil].contains(heardLeader) || isAtOldAddress,
                !found.contains(where: { $0.part == suspect.address })
            else { continue }
            found.append(isAtOldAddress ? oldMachineAlarm(suspect.address) : alarm(for: suspect))
        }
        return found
    }

    private func alarm(for suspect: DuplicateWatch.Suspect) -> Problem {
        let text =
            "\(me) refuses the machine at \(suspect.address), because that machine is a copy of member "
            + "\(suspect.sender.member)'s machine (such as a cloned virtual machine)"
        return .alarm(
            .duplicateMachine, of: me.name, part: suspect.address, text, remedy: Node.duplicateRemedy)
    }

    private func oldMachineAlarm(_ address: String) -> Problem {
        .alarm(
            .duplicateMachine, of: me.name, part: address,
            "\(me) has moved to a new address, but another machine with its identity still answers at the "
                + "old address \(address)",
            remedy: "both machines may be accepting writes. First choose the machine to keep. Then save "
                + "the rows written on the other machine, and switch it off"
        )
    }
}

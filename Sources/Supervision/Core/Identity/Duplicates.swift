public import Consensus

// This file detects and isolates duplicate machines (protocol: Duplicate machines). A clone of a virtual
// machine has the same member name, state directory identifier (`instance`) and cluster secret as its
// original. The agent that answers at the member's recorded address, which is the address in the cluster's
// shared state, counts as the member. Messages from any other agent with that identity are dropped before
// they can influence a decision.

extension Rule {
    static let duplicateMachine = Rule(
        name: "duplicate-machine",
        why: "This machine is a duplicate (such as a cloned VM) of a running member, so it can't join "
            + "and runs no Postgres.",
        remedy: Node.ownRemedy,
        applies: { $0.duplicates.original != nil },
        action: { node in
            if node.fence.isPostgresAlive {
                return .kill(
                    "this machine is a duplicate of a member, such as a cloned VM")
            }
            return node.isStopping ? node.finalShutdownAction : .wait(node.duplicateReason)
        })
}

extension Node {
    /// Where the sender of a message runs, compared with the address that the cluster has recorded for that
    /// member.
    enum SenderLocation {
        /// The sender runs at the member's recorded address, or is not a member at all.
        case home
        /// The sender runs at another address, and no agent has recently answered at the member's recorded
        /// address. The member is assumed to have moved.
        case moved
        /// The sender may be a duplicate: as far as this node knows, the sender is not the agent that answers
        /// at the member's recorded address.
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
    /// Two periods that begin when the agent starts. Within `dialTime`, the agent is expected to have
    /// connected to the members' recorded addresses. Within `searchTime`, a duplicate machine is expected to
    /// have found its original.
    private static let (dialTime, searchTime) = (Duration.seconds(2), Duration.seconds(10))
    /// How long the alarm about a duplicate machine lasts after that machine's last message. A running
    /// duplicate sends a message at least every five seconds, which keeps the alarm active.
    private static let alarmTime = Duration.seconds(20)

    /// Whether this member is excluded from the cluster, because it is a duplicate machine or its state file
    /// was rolled back to an older version. An excluded member takes no part in elections, and trusts no
    /// message from its peers.
    var isExcluded: Bool { rollback.isRolledBack || duplicates.original != nil }

    /// How long a member must have been silent at its recorded address before its messages from another
    /// address are accepted.
    var silenceBeforeMove: Duration { max(raft.timings.lease, Node.dialTime) }

    /// The address that the cluster had recorded for this member when the agent started. Nil if the agent
    /// runs at that address, or if this node was not a member then.
    var formerAddress: PeerAddress? {
        addressAtStart.flatMap { $0.isSamePlace(as: settings.member.peerAddress) ? nil : $0 }
    }

    private var hearsAnotherMember: Bool { peers.reports.contains { isReachable($0.member) } }

    /// Returns the agent process to which this node is connected at the recorded address of the sender's
    /// member, or nil if there is no such connection.
    private func resident(for sender: Sender, _ origin: SenderConnectionInfo) -> BootNonce? {
        guard !origin.links.isEmpty, let recorded = document?.member(sender.member)?.peerAddress else {
            return nil
        }
        return origin.links.first { $0.address.isSamePlace(as: recorded) }?.agent
    }

    func whereabouts(of sender: Sender, _ origin: SenderConnectionInfo) -> SenderLocation {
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
        let isSilent = duplicates.lastHeardAtRecordedAddress(sender.member).map {
            now - $0 >= silenceBeforeMove
        }
        return isSilent != false && now - startedAt >= Node.dialTime ? .moved : .doubtful
    }

    /// Returns whether the sender is accepted as the member that it claims to be, and is not a suspected
    /// duplicate. The daemon checks this for the peer requests and replies that it handles without passing
    /// them to `Node`.
    public func isMemberItself(_ sender: Sender, _ origin: SenderConnectionInfo) -> Bool {
        whereabouts(of: sender, origin) != .doubtful
    }

    /// Stops treating the sender as a duplicate if its message shows that an operator has run `matriarch
    /// quorum force` on the sender's side. This applies only while this node has no leader, and is not
    /// connected to an agent at the member's recorded address.
    mutating func clearSuspicionIfQuorumForced(
        _ envelope: PeerMessage, from sender: Sender, _ origin: SenderConnectionInfo
    ) {
        guard case .consensus(let message) = envelope.body, raft.isOutdated(by: message), isForsaken,
            resident(for: sender, origin) == nil
        else { return }
        duplicates.forget(sender)
    }

    /// Handles a dropped message from a suspected duplicate by recording the suspicion. If the sender is
    /// confirmed to be a duplicate, replies with a `DuplicateMachineNotice` that tells the sender so.
    mutating func rejectSuspectedDuplicate(
        _ sender: Sender, _ origin: SenderConnectionInfo, on channel: InboundLinkID?
    ) {
        guard let resident = resident(for: sender, origin), resident != sender.nonce,
            let recorded = document?.member(sender.member)?.peerAddress
        else { return }
        duplicates.heard(sender, from: address(of: origin, besides: recorded), beside: resident, at: now)
        guard duplicates.takeTurnToAnswer(sender, at: now) else { return }
        // The sender may just be the member after a reboot, while this node still has a stale connection to
        // the previous agent process. Sending a message on that connection makes a stale connection close.
        guard duplicates.isConfirmed(sender) else { return send(.news, to: .member(sender.member)) }
        guard let channel else { return }
        var envelope = PeerMessage(cluster: clusterID, body: .news)
        envelope.duplicate = DuplicateMachineNotice(nonce: sender.nonce, original: recorded)
        emit(.send(envelope, to: .channel(channel)))
    }

    /// Returns the address of a duplicate machine, as text for an alarm. A duplicate whose `node_address` is
    /// a host name advertises its original's address, so in that case the remote host of the connection is
    /// returned instead.
    private func address(of origin: SenderConnectionInfo, besides recorded: PeerAddress) -> String {
        guard let declared = origin.declared, !declared.isSamePlace(as: recorded) else {
            return origin.host ?? "an unknown address"
        }
        return declared.host == recorded.host
            ? "\(declared.host) (peer_port \(declared.port))" : declared.host
    }

    // MARK: finding out that this machine is the copy

    /// The address that this agent dials to find out whether another machine has its identity: its own
    /// current or former recorded address. Normally either this agent itself answers at that address, or no
    /// agent does. Nil if no address needs to be checked.
    var addressToSearch: PeerAddress? {
        (addressOfOriginal ?? abandonedAddress).map { PeerAddress(member: nil, host: $0.host, port: $0.port) }
    }

    /// The address at which the original would run if this machine were a duplicate. If another agent with
    /// this member's identity answers at that address, this machine is the duplicate. Nil if no address needs
    /// to be checked.
    private var addressOfOriginal: PeerAddress? {
        if let original = duplicates.original { return original }
        // If this member is the only voter and other members already follow it at its new address, it must
        // not give way to a machine at the old address. Those members would not reconnect to the old address.
        let isAccepted = formerAddress != nil && !hasMoved && isAlone && hearsAnotherMember
        if now - startedAt < Node.searchTime, !isAccepted { return addressAtStart }
        return hasMoved ? myRecord?.peerAddress : nil
    }

    /// This member's previous address, if the member has moved and no member is recorded at that address any
    /// more. Nil otherwise.
    ///
    /// The old machine may be booted after the move. Both machines may then have accepted writes, so an alarm
    /// is raised but neither machine stops.
    private var abandonedAddress: PeerAddress? {
        guard let former = formerAddress,
            document?.members.contains(where: { $0.peerAddress.isSamePlace(as: former) }) == false
        else { return nil }
        return former
    }

    /// Handles a connection with another agent that has this member's name and state directory identifier. If
    /// that agent answered at the address where the original is expected, this machine excludes itself as the
    /// duplicate. Otherwise the other agent may be recorded as the duplicate.
    ///
    /// - Parameter dialled: the address that this agent dialled, or nil if the other agent opened the
    ///   connection.
    mutating func metNamesake(_ agent: BootNonce, _ origin: SenderConnectionInfo, dialled: PeerAddress?) {
        if let dialled, addressOfOriginal?.isSamePlace(as: dialled) == true {
            return refuseOwnMachine(for: dialled)
        }
        guard duplicates.original == nil, let recorded = myRecord?.peerAddress, !hasMoved else { return }
        let address = dialled?.host ?? address(of: origin, besides: recorded)
        duplicates.metNamesake(Sender(member: me, instance: instance, nonce: agent), from: address, at: now)
    }

    /// Handles a peer's notice that this machine is a duplicate. The notice is accepted if the address that
    /// it gives for the original is also this member's recorded address in the local copy of the shared
    /// state. That check is needed because a peer with an outdated copy can't distinguish a moved member from
    /// a duplicate.
    ///
    /// A sole voter can record any address for itself, so it also accepts the notice if no other member is
    /// reachable. If its primary accepts writes, the sole voter first gives the other members `searchTime` to
    /// connect.
    mutating func handleDuplicateNotice(_ verdict: DuplicateMachineNotice) {
        let isUnfollowed = isAlone && !hearsAnotherMember
        guard verdict.nonce == nonce,
            myRecord?.peerAddress.isSamePlace(as: verdict.original) == true
                || duplicates.original != nil
                || isUnfollowed && (!isOpen || now - startedAt >= Node.searchTime)
        else { return }
        refuseOwnMachine(for: verdict.original)
    }

    /// Marks this machine as a duplicate of the machine at `original`, and gives up any Raft leadership. The
    /// mark is saved in the state file. Otherwise a duplicate that restarts while its original is down would
    /// be mistaken for a member that has moved.
    private mutating func refuseOwnMachine(for original: PeerAddress) {
        let isNew = duplicates.original == nil
        stepRaft(.stepDown)
        duplicates.originalAnswered(at: original, now)
        if isNew { persist() }
    }

    /// Sends a message to all members, at most once a second, to show that this duplicate machine is still
    /// running. The messages keep the members' alarm about the duplicate active.
    mutating func sendDuplicateHeartbeat() {
        connectPeers(document)
        guard joining.takeTurnToAsk(every: .seconds(1), at: now) else { return }
        send(.news, to: .everyone)
    }

    /// The message that refuses `matriarch quorum force` on this duplicate machine because its original
    /// answered recently. Nil if this machine is not a duplicate, or if the original has been silent for
    /// `alarmTime`.
    var refusalWhileOriginalRuns: String? {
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

    var duplicateBlockage: ClusterExplanation.WriteBlocker? {
        duplicateReason.map { .init(reason: $0, remedy: Node.ownRemedy) }
    }

    /// The alarms about duplicate machines that this node raises. A duplicate raises an alarm about itself,
    /// and the leader raises one for each duplicate that it knows. Other members report a duplicate of their
    /// own machine or of the leader's, because a duplicate of the leader may contact only them. They report
    /// every duplicate while they have no leader.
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

    private func alarm(for suspect: DuplicateMachineDetector.SuspectedDuplicate) -> Problem {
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

import Consensus

// This file has the leader's side of joining a cluster. The leader admits or refuses nodes, and updates the
// members' records in the cluster document (the shared state that Raft replicates). The joining node's side
// is in JoinRequests.swift.

extension Rule {
    static let admit = primaryChange(
        "admit",
        why: "A node that has the cluster's secret and the same cluster name is admitted as a non-voting "
            + "member.",
        { $0.nextAdmission }
    ) { document, member in
        document = document.admitting(member)
        return "\(member.id) joins the cluster (address \(member.address), region \(member.region))"
    }

    static let redescribe = primaryChange(
        "redescribe",
        why: "When a member reports a new address, region or tags, the cluster's configuration is updated.",
        { $0.nextDescription }
    ) { document, member in
        document = document.redescribing(member)
        let tags = member.tags.isEmpty ? "" : ", tags \(member.tags.joined(separator: ", "))"
        let zone = member.zone.map { ", zone \($0)" } ?? ""
        return "\(member.id) is now at \(member.address) in \(member.region)\(zone)\(tags)"
    }
}

extension Node {
    mutating func handleJoinRequest(_ request: JoinRequest, from sender: Sender, on channel: InboundLinkID?) {
        guard let document, request.member.id == sender.member, request.member.instance == sender.instance,
            isMember(identity)
        else { return }
        guard isLeader else { return redirect(on: channel, refusal: nil) }
        let refusal = refusalToJoin(request, from: sender, document)
        if let refusal {
            if leadership?.roll.refused(sender, because: refusal) == true {
                let isKnown = document.instance(of: sender.member) == sender.instance
                let wish = isKnown ? "update its member details" : "join"
                record(.joinRefused, .warning, "\(sender.member) is not allowed to \(wish): \(refusal)")
            }
        } else {
            leadership?.roll.accepted(request, given: document)
        }
        redirect(on: channel, refusal: refusal)
    }

    /// The requests to join, or to correct a member's record, that this leader has accepted but not yet
    /// committed to the cluster document. Empty if this node is not the leader.
    var pendingJoins: [JoinRequest] { leadership?.roll.pendingJoins ?? [] }

    private func refusalToJoin(
        _ request: JoinRequest, from sender: Sender, _ document: ClusterDocument
    ) -> String? {
        let joining = request.member
        // Only a new node is refused for having another system identifier. An existing member stays a member
        // even if its data directory was replaced, and must still be able to update its address.
        if let system = request.systemIdentifier, let known = document.systemIdentifier, system != known,
            document.instance(of: joining.id) != joining.instance,
            document.upgrade?.systems.contains(system) != true
        {
            return "its data directory belongs to another system (identifier \(system), but the cluster's "
                + "is \(known)): move that directory away, or point data_directory elsewhere"
        }
        // The check of the major version is relaxed once the cluster has a major upgrade on record. A running
        // agent still reports the version that it started with, so an existing member is not checked. A new
        // node may have the old or the new version, because cloning switches the node to the right binaries.
        let isKnown = document.instance(of: joining.id) == joining.instance
        if let theirs = request.postgresMajor,
            let ours = document.upgrade?.currentPrograms.major ?? settings.postgresMajor, theirs != ours,
            document.upgrade.map({ !isKnown && theirs != $0.from && theirs != $0.to }) ?? true
        {
            return
                "\(joining.id) has PostgreSQL \(theirs), but this cluster runs \(ours). Install "
                + "postgresql-\(ours) on \(joining.id). If that node also has a version newer than "
                + "\(ours), set postgres_bin_directory to the bin directory of PostgreSQL \(ours)"
        }
        if document.wasRemoved(Sender(member: joining.id, instance: joining.instance, nonce: sender.nonce)) {
            return
                "\(joining.id) was removed from this cluster. To join again as a new member, stop "
                + "matriarchd on \(joining.id), move state.a and state.b out of its "
                + "state_directory, and start matriarchd again"
        }
        guard let known = document.member(joining.id) else { return lackOfRoom(for: joining, document) }
        if known.instance == joining.instance { return refusalToChange(joining, of: sender) }
        if known.id == me {
            return "the name \(me) is already used by the cluster's leader: give the new node a different "
                + "node_name"
        }
        guard known.address != joining.address else { return nil }
        return "the name \(known.id) belongs to the machine at \(known.address): give the new node a "
            + "node_name of its own. If that machine is gone for good, free its name with `matriarch "
            + "member remove \(known.id)`"
    }

    /// The maximum number of members in a cluster. Postgres is started with enough replication slots and
    /// walsenders for this number of members.
    public static let memberLimit = 64

    /// Returns the reason why the cluster has no capacity for the joining node, or nil if there is room.
    /// Nodes that asked earlier and are still waiting to be admitted count as members.
    private func lackOfRoom(for joining: Member, _ document: ClusterDocument) -> String? {
        let waiting = pendingJoins.map(\.member).filter { document.member($0.id) == nil }
        if waiting.contains(where: { $0.id == joining.id }) { return nil }
        let members = document.members + waiting
        if members.count >= Node.memberLimit {
            return "a cluster can have \(Node.memberLimit) members at most: first remove one with "
                + "`matriarch member remove`"
        }
        guard joining.kind == .data, let capacity = postgres.report?.standbyCapacity,
            members.count(where: { $0.kind == .data }) > capacity
        else { return nil }
        return "Postgres on \(me) has replication slots and walsenders for only \(capacity) standbys. "
            + "First raise max_replication_slots and max_wal_senders with `matriarch config set`. Then "
            + "run `matriarch restart --rolling`"
    }

    /// Returns the reason why a member's record must not be changed to `described` now, or nil if the change
    /// is allowed.
    private func refusalToChange(_ described: Member, of sender: Sender) -> String? {
        guard let document, let known = document.member(described.id) else { return "it is not a member" }
        if known.kindName != described.kindName {
            return "\(known.id) joined with node_kind \(known.kindName). To change that to "
                + "\(described.kindName), remove the member, move its state files out of "
                + "state_directory, and let it join again"
        }
        if known.region != described.region, document.primary?.member == known.id, document.members.count > 1
        {
            return
                "\(known.id) is the primary, so its region can't be changed to \(described.region): run "
                + "`matriarch switchover` first"
        }
        if known.address != described.address, let heard = peers.report(of: known.id), isReachable(known.id),
            heard.nonce != nil, heard.nonce != sender.nonce
        {
            return "an agent named \(known.id) still answers at \(known.address) (its state is "
                + "\(heard.report.state.rawValue)). If the joining node is a duplicate of that machine "
                + "(a cloned virtual machine), give it "
                + "its own node_name and an "
                + "empty state_directory"
        }
        return nil
    }

    /// Answers a join request with the leader's address, if that is known, and with the reason for a refusal,
    /// if there is one.
    mutating func redirect(on channel: InboundLinkID?, refusal: String?) {
        guard let channel else { return }
        let leader = raft.leader.flatMap { document?.member($0) }
        let answer = JoinAnswer(
            refusal: refusal, leaderAddress: leader?.address, leaderPeerPort: leader?.peerPort)
        send(.joinAnswer(answer), to: .channel(channel))
    }

    fileprivate var nextAdmission: Member? {
        guard isClusterSettled, let document else { return nil }
        return pendingJoins.first { request in
            document.instance(of: request.member.id) != request.member.instance
                && !document.voters.contains(request.member.id) && !document.countsOn(request.member.id)
        }?.member
    }

    /// The updated record of the next member whose own settings, such as its address, region or tags, differ
    /// from its record in the cluster document. Nil if no record needs an update, or while another change is
    /// in progress.
    fileprivate var nextDescription: Member? {
        guard isClusterSettled, let document else { return nil }
        if let mine = myRecord, !mine.isDescribed(by: ownRecord),
            refusalToChange(ownRecord, of: identity) == nil
        {
            return ownRecord
        }
        return pendingJoins.map(\.member).first { joining in
            guard let known = document.member(joining.id), known.instance == joining.instance else {
                return false
            }
            // A member that has moved first leaves the synchronous set, as one does that has lost its state.
            let mustLeave = known.peerAddress != joining.peerAddress && document.countsOn(known.id)
            return !known.isDescribed(by: joining) && !mustLeave
        }
    }
}

public import Consensus

/// Rides on a `news` message, where an agent of release 0.2 ignores it and so never answers.
public struct RollCallWord: Hashable, Codable, Sendable {
    /// The start of the agent that asks. An answer repeats it, and so was given after that start.
    public var caller: BootNonce
    /// In an answer: the newest entry of the member that answers. Nil in the question.
    public var accepted: Version?
}

/// The members that have told this agent that nothing has run on their machines since their boot.
struct RollCall: Sendable {
    /// With the newest entry of each.
    private(set) var answers: [MemberID: Version] = [:]

    mutating func answered(by member: MemberID, holding accepted: Version) { answers[member] = accepted }
}

/// Ends the boot wait early when all machines have booted (protocol: Roll call).
extension Node {
    /// Every member that could hold a lease, have promised one, or acknowledge a primary's commits. Nil
    /// unless commits wait for a standby, because only then is a primary harmless that runs on a machine
    /// which was copied.
    private var roll: [MemberID]? {
        guard let accepted = raft.hard.accepted?.document, let document else { return nil }
        var called: Set<MemberID> = []
        for slot in [accepted, document] {
            let sets = slot.durability.syncSets
            guard slot.durability.waitsForStandby,
                let primary = slot.primary?.member
            else { return nil }
            called.formUnion(slot.voters.all + sets.flatMap(\.members) + [primary])
        }
        return called.subtracting([me]).sorted()
    }

    /// This member has helped no leader since its boot, its guard was never armed, and its Postgres neither
    /// writes nor receives WAL.
    private var isUntouched: Bool {
        guard raft.promise == nil, !isLeader, let guardReport = fence.report, guardReport.epoch == nil,
            guardReport.highestDisarmed == 0, let report = postgres.report
        else { return false }
        switch report.state {
        case .absent, .stopped: return true
        case .starting, .standby: return guardReport.isPostgresAlive && report.gate == .closed
        case .primary, .unresponsive: return false
        }
    }

    /// The members whose answer is missing; nil when no roll call is under way.
    var absentees: [MemberID]? {
        guard raft.isBootWaiting, raft.promise == nil, isInCluster, !isExcluded else { return nil }
        // A member with a newer entry may know of members that this one does not.
        return roll?.filter { member in
            rollCall.answers[member].map { $0 > raft.hard.acceptedVersion } ?? true
        }
    }

    mutating func callRoll() {
        guard let absentees else { return }
        if absentees.isEmpty, isUntouched { return drive(.noLeaseIsHeld) }
        for member in absentees { send(RollCallWord(caller: nonce), to: .member(member)) }
    }

    mutating func take(_ word: RollCallWord, from sender: Sender, on channel: Channel?) {
        guard let accepted = word.accepted else {
            guard let channel, isUntouched else { return }
            let answer = RollCallWord(caller: word.caller, accepted: raft.hard.acceptedVersion)
            return send(answer, to: .channel(channel))
        }
        // Like a vote, an answer counts only on the link that this node opened to the address on record.
        guard channel == nil, word.caller == nonce else { return }
        rollCall.answered(by: sender.member, holding: accepted)
        if absentees?.isEmpty == true { callRoll() }
    }

    private mutating func send(_ word: RollCallWord, to destination: Destination) {
        var envelope = Envelope(cluster: clusterID, body: .news)
        envelope.rollCall = word
        emit(.send(envelope, to: destination))
    }
}

public import Consensus

/// A question or an answer in a roll call, by which a rebooted member checks that no other member can still
/// hold a lease. The value is attached to a `news` message.
public struct RollCallMessage: Hashable, Codable, Sendable {
    /// The nonce that identifies the current start of the asking agent. An answer repeats the nonce, which
    /// proves that the answer was given after that start.
    public var caller: BootNonce
    /// In an answer, the version of the newest cluster document that the answering member has accepted. Nil
    /// in a question.
    public var accepted: Version?
}

/// The answers to this agent's roll call. With its answer, a member confirms that since its boot it has
/// neither supported a Raft leader nor run a primary.
struct RollCallAnswers: Sendable {
    /// The members that have answered, each with the version of the newest cluster document that it has
    /// accepted.
    private(set) var answers: [MemberID: Version] = [:]

    mutating func answered(by member: MemberID, holding accepted: Version) { answers[member] = accepted }
}

/// Ends the boot wait early when all machines have rebooted, for example after a power cut (protocol: Roll
/// call).
///
/// A rebooted member has forgotten whether it promised to support a leader's lease. So it normally neither
/// votes nor campaigns until any such lease has expired, which is called the *boot wait*. If all relevant
/// members confirm that they hold no lease, the wait is unnecessary.
extension Node {
    /// The other members that must answer the roll call: every member that could hold a lease, have promised
    /// to support one, or acknowledge a primary's commits.
    ///
    /// The value is nil, and there is no roll call, unless commits wait for a standby. A copy of the
    /// primary's machine could answer while the original still runs, and the original is harmless only if it
    /// can't commit without a standby.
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

    /// Whether this member can't be contributing to any lease or commit. Since its boot it has supported no
    /// Raft leader and its guard has never permitted a primary, and its Postgres neither accepts writes nor
    /// receives WAL.
    private var isIdleSinceBoot: Bool {
        guard raft.promise == nil, !isLeader, let guardReport = fence.report, guardReport.epoch == nil,
            guardReport.highestDisarmed == 0, let report = postgres.report
        else { return false }
        switch report.state {
        case .absent, .stopped: return true
        case .starting, .standby: return guardReport.isPostgresAlive && report.gate == .closed
        case .primary, .unresponsive: return false
        }
    }

    /// The members from which the roll call still needs a usable answer; nil when no roll call is in
    /// progress.
    var absentees: [MemberID]? {
        guard raft.isBootWaiting, raft.promise == nil, isInCluster, !isExcluded else { return nil }
        // An answer does not count if the member has a newer cluster document, because that document may list
        // members that the local member does not know.
        return roll?.filter { member in
            rollCall.answers[member].map { $0 > raft.hard.acceptedVersion } ?? true
        }
    }

    /// Sends the roll call's question to the members that have not answered, or ends the boot wait if all
    /// have answered.
    mutating func callRoll() {
        guard let absentees else { return }
        if absentees.isEmpty, isIdleSinceBoot { return stepRaft(.noLeaseIsHeld) }
        for member in absentees { send(RollCallMessage(caller: nonce), to: .member(member)) }
    }

    /// Handles a roll call message from another member: answers a question, or records an answer.
    mutating func handle(_ word: RollCallMessage, from sender: Sender, on channel: InboundLinkID?) {
        guard let accepted = word.accepted else {
            guard let channel, isIdleSinceBoot else { return }
            let answer = RollCallMessage(caller: word.caller, accepted: raft.hard.acceptedVersion)
            return send(answer, to: .channel(channel))
        }
        // Like a vote, an answer counts only if it arrives on the connection that this node opened to the
        // member's recorded address. For that connection, `channel` is nil.
        guard channel == nil, word.caller == nonce else { return }
        rollCall.answered(by: sender.member, holding: accepted)
        if absentees?.isEmpty == true { callRoll() }
    }

    private mutating func send(_ word: RollCallMessage, to destination: MessageDestination) {
        var envelope = PeerMessage(cluster: clusterID, body: .news)
        envelope.rollCall = word
        emit(.send(envelope, to: destination))
    }
}

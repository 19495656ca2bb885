import Consensus

/// The progress of a failover on the Raft leader, from its election to the promotion of its Postgres
/// (protocol: Promotion).
///
/// The leader first *freezes* the members: each member stops receiving WAL and answers with the end of its
/// WAL. The leader may then *pull* (fetch) missing WAL from one of them. Finally it reserves a timeline ID in
/// the cluster document and promotes its Postgres.
struct PromotionProgress: Sendable {
    /// A fetch of WAL by the Raft leader from a member that has more WAL, but is not the one to be promoted.
    struct WALFetch: Sendable {
        let from: MemberID
        /// The position up to which WAL is fetched.
        let position: WALPosition
        let since: Instant
    }

    let term: Term
    let startedAt: Instant
    /// The latest answer of each member to the freeze request, sorted by member.
    private(set) var answers: [(member: MemberID, answer: FreezeAnswer)] = []
    /// When this leader and a majority of the voters had given final answers to the freeze request; nil until
    /// then.
    private(set) var majorityFrozenAt: Instant?
    /// The latest fetch of WAL; nil if none was started, or if the latest one failed.
    private(set) var pull: WALFetch?
    /// The members from which the leader has started to fetch WAL in this term.
    private(set) var pulled: [MemberID] = []
    /// Whether the leader has had to start a second fetch of WAL from the same member.
    private(set) var hasRepeatedPull = false
    /// Whether an operator has consented to losing the WAL that the leader has failed to fetch.
    private(set) var isPullGivenUp = false
    /// When the reservation of this term's timeline was committed; nil until then. The timeout of the
    /// promotion is measured from this time.
    private(set) var reservedAt: Instant?
    /// The timeline switch that Postgres has made; nil until the promotion has succeeded.
    private(set) var promoted: TimelineFork?
    /// When the successful promotion was committed to the cluster document; nil until then.
    private(set) var promotedAt: Instant?
    private(set) var hasFailed = false

    init(term: Term, startedAt: Instant) {
        self.term = term
        self.startedAt = startedAt
    }

    func answer(of member: MemberID) -> FreezeAnswer? { answers.first { $0.member == member }?.answer }

    /// Whether `member` has given a final answer to the freeze request. The answer is final if the member has
    /// reported the end of its WAL, has no usable data, or has a Postgres that is down and does not start.
    func isFinal(_ member: MemberID) -> Bool {
        switch answer(of: member)?.verdict {
        case .frozen, .noData, .refused: true
        case .pending, nil: false
        }
    }

    /// Whether the leader knows how much usable WAL `member` has. Unlike `isFinal`, this is false for a
    /// member whose Postgres does not start, so the leader waits for that member as for an unreachable one.
    func isKnown(_ member: MemberID) -> Bool {
        if case .refused = answer(of: member)?.verdict { return false }
        return isFinal(member)
    }

    /// Stores a member's answer to the freeze request. An answer for another term is ignored.
    mutating func heard(_ answer: FreezeAnswer, from member: MemberID) {
        guard answer.term == term else { return }
        var answer = answer
        if let known = self.answer(of: member) {
            // Two facts are kept from the member's earlier answer. The reported end of its WAL remains true
            // even if its Postgres has gone down since. The last primary's position remains known even if the
            // member's agent has forgotten it.
            if case .frozen = known.verdict {
                switch answer.verdict {
                case .pending, .refused:
                    answer.verdict = known.verdict
                    answer.begunRecordEnd = known.begunRecordEnd
                    (answer.unreplayableUpTo, answer.isReset) = (known.unreplayableUpTo, known.isReset)
                case .frozen, .noData: break
                }
            }
            answer.lastPrimary = answer.lastPrimary ?? known.lastPrimary
        }
        answers.removeAll { $0.member == member }
        answers.append((member, answer))
        answers.sort { $0.member < $1.member }
        countEndsInFiles()
    }

    /// Counts a member that is still replaying as frozen, if another member that could be promoted has all
    /// the WAL that the replaying member's files can hold. No WAL then has to be fetched from the replaying
    /// member, so it does no harm if `endInFiles`, an upper bound, is too high.
    private mutating func countEndsInFiles() {
        for index in answers.indices {
            guard case .pending = answers[index].answer.verdict, let end = answers[index].answer.endInFiles
            else { continue }
            let isCovered = answers.contains { _, other in
                guard case .frozen(let theirs) = other.verdict else { return false }
                return other.unpromotable == nil && other.isReset != true && theirs.timeline >= end.timeline
                    && theirs.lsn >= end.lsn
            }
            if isCovered { answers[index].answer.verdict = .frozen(end) }
        }
    }

    mutating func majorityFroze(at now: Instant) { majorityFrozenAt = now }

    mutating func beginPull(from member: MemberID, upTo position: WALPosition, at now: Instant) {
        pull = WALFetch(from: member, position: position, since: now)
        if pulled.contains(member) { hasRepeatedPull = true } else { pulled.append(member) }
    }

    /// Returns the LSN up to which `member`, which is frozen at `position`, has every complete record. A
    /// restart takes a partial last record out of the position, although the member has lost nothing.
    func reach(of member: MemberID, at position: WALPosition) -> LSN {
        max(position.lsn, answer(of: member)?.begunRecordEnd.map { LSN($0.bytes - 1) } ?? .zero)
    }

    mutating func pullFailed() { pull = nil }
    mutating func giveUpPull() { isPullGivenUp = true }

    /// Records when a committed cluster document first shows this term's timeline as reserved, and when it
    /// first shows the promotion as successful.
    mutating func committed(_ document: ClusterDocument, at now: Instant) {
        guard let lineage = document.currentLineage, lineage.epoch == term else { return }
        if lineage.status == .reserved, reservedAt == nil { reservedAt = now }
        if lineage.status == .open, promotedAt == nil { promotedAt = now }
    }

    mutating func succeeded(with fork: TimelineFork) { promoted = fork }
    mutating func failed() { hasFailed = true }

    func checkInvariants() {
        invariant(
            pull.map { pulled.contains($0.from) } ?? true,
            "WAL is being fetched from a member that is not recorded as a source")
        invariant(
            pulled.isEmpty || majorityFrozenAt != nil,
            "WAL was fetched before a majority had stopped replication")
    }
}

import Consensus

/// A leader's way from its election to the promotion of its Postgres (protocol: Promotion).
///
/// Members answer the freeze, the leader may pull WAL from one of them, reserves a timeline and promotes.
struct Promotion: Sendable {
    /// WAL that the leader is fetching from a frozen member that has more and cannot lead.
    struct Pull: Sendable {
        let from: MemberID
        let position: Position
        let since: Instant
    }

    let term: Term
    let startedAt: Instant
    /// Sorted by member.
    private(set) var answers: [(member: MemberID, answer: FreezeAnswer)] = []
    private(set) var majorityFrozenAt: Instant?
    private(set) var pull: Pull?
    /// The members from which a pull was begun.
    private(set) var pulled: [MemberID] = []
    /// Whether a member had to be asked for its WAL a second time.
    private(set) var hasRepeatedPull = false
    /// Whether an operator has consented to losing the WAL that the pulls have not brought.
    private(set) var isPullGivenUp = false
    /// When this term's timeline was reserved. The promotion must be over within a timeout from then.
    private(set) var reservedAt: Instant?
    /// Where Postgres says that its new timeline begins.
    private(set) var promoted: (timeline: Timeline, switchLSN: LSN)?
    /// When the document opened this term's timeline.
    private(set) var promotedAt: Instant?
    private(set) var hasFailed = false

    init(term: Term, startedAt: Instant) {
        self.term = term
        self.startedAt = startedAt
    }

    func answer(of member: MemberID) -> FreezeAnswer? { answers.first { $0.member == member }?.answer }

    /// Whether the member's answer is final: frozen, nothing to freeze, or down and unable to say.
    func isFinal(_ member: MemberID) -> Bool {
        switch answer(of: member)?.verdict {
        case .frozen, .noData, .refused: true
        case .pending, nil: false
        }
    }

    /// Whether the leader knows what the member holds. It waits for one that is down as for one that is away.
    func isKnown(_ member: MemberID) -> Bool {
        if case .refused = answer(of: member)?.verdict { return false }
        return isFinal(member)
    }

    mutating func heard(_ answer: FreezeAnswer, from member: MemberID) {
        guard answer.term == term else { return }
        var answer = answer
        if let known = self.answer(of: member) {
            // The end of a frozen WAL stays true though its Postgres may be down by now, and the last
            // primary's position stays known though the member's agent may have forgotten it.
            if case .frozen = known.verdict {
                switch answer.verdict {
                case .pending, .refused:
                    answer.verdict = known.verdict
                    answer.begunRecordEnd = known.begunRecordEnd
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

    /// A member that still replays counts as frozen once another, which could be promoted, holds all that its
    /// files may hold. So no WAL has to come from it, and a bound that is too high does no harm.
    private mutating func countEndsInFiles() {
        for index in answers.indices {
            guard case .pending = answers[index].answer.verdict, let end = answers[index].answer.endInFiles
            else { continue }
            let isCovered = answers.contains { _, other in
                guard case .frozen(let theirs) = other.verdict else { return false }
                return other.unpromotable == nil && theirs.timeline >= end.timeline && theirs.lsn >= end.lsn
            }
            if isCovered { answers[index].answer.verdict = .frozen(end) }
        }
    }

    mutating func majorityFroze(at now: Instant) { majorityFrozenAt = now }

    mutating func beginPull(from member: MemberID, upTo position: Position, at now: Instant) {
        pull = Pull(from: member, position: position, since: now)
        if pulled.contains(member) { hasRepeatedPull = true } else { pulled.append(member) }
    }

    mutating func pullFailed() { pull = nil }
    mutating func giveUpPull() { isPullGivenUp = true }

    mutating func committed(_ document: ClusterDocument, at now: Instant) {
        guard let lineage = document.currentLineage, lineage.epoch == term else { return }
        if lineage.status == .reserved, reservedAt == nil { reservedAt = now }
        if lineage.status == .open, promotedAt == nil { promotedAt = now }
    }

    mutating func succeeded(on timeline: Timeline, at switchLSN: LSN) { promoted = (timeline, switchLSN) }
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

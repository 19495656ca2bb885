import Consensus

/// What a member remembers while its data is cloned, rewound or catching up (protocol: Rejoining).
struct Rejoin: Sendable {
    /// A position that the primary had after the clone or rewind. The data is valid once it reaches this
    /// mark.
    private(set) var mark: (term: Term, position: Position)?
    /// This agent wrote "rewinding" into the data record, and no byte of the data has changed yet.
    private(set) var isRewindAhead = false
    /// This agent has cloned or rewound the data, which is not valid yet.
    private(set) var isFreshCopy = false
    /// The members in whose data a clone has met damaged pages, since this member last had data.
    private(set) var damagedSources: [MemberID] = []
    /// The files of those clones. They are reported for a while, so that their owners check them.
    private var damage: (files: [String], until: Instant)?
    /// `Node.ownReplayLag` when WAL was last fetched for this copy.
    private(set) var lagAtFetch: UInt64?
    /// The last comparison of the local WAL with an upstream's. It has no plan if the leader made it for a
    /// demotion.
    private(set) var comparison: (result: WALComparison, plan: WALComparisonPlan?, at: Instant)?
    /// When this agent learned that the cluster has taken over another history.
    private var historyChangedAt: Instant?
    /// On the primary. The turns outlive a term, as the clones do.
    var cloneTurns = CloneTurns()

    /// Keeps the first position that is heard in each term and on each timeline while the data is joining.
    /// The source of a standby cluster changes its timeline within a term.
    mutating func heard(_ beacon: Beacon, whileJoining isJoining: Bool) {
        guard isJoining else { return mark = nil }
        guard beacon.isSource, let position = beacon.position,
            mark?.term != beacon.term || mark?.position.timeline != position.timeline
        else { return }
        mark = (beacon.term, position)
    }

    mutating func cloneMetDamage(in files: [String], of source: MemberID, at now: Instant) {
        if !damagedSources.contains(source) { damagedSources.append(source) }
        damage = (damagedFiles(at: now).filter { !files.contains($0) } + files, now + .seconds(120))
    }

    /// Empty once the owners have had the time to report the damage themselves.
    func damagedFiles(at now: Instant) -> [String] {
        damage.flatMap { now < $0.until ? $0.files : nil } ?? []
    }

    /// Afterwards the source's own report counts, which also tells of a repair.
    func hasJustMetDamage(in source: MemberID, at now: Instant) -> Bool {
        damagedSources.contains(source) && damage.map { now < $0.until } == true
    }

    /// Whether an order that began then was planned for the cluster's present history.
    func isSinceHistoryChange(_ begun: Instant) -> Bool { historyChangedAt.map { begun >= $0 } ?? true }

    /// A rewind that has not begun was justified by the former history, so it becomes a clone.
    mutating func historyChanged(at now: Instant) {
        (historyChangedAt, comparison, isRewindAhead, mark) = (now, nil, false, nil)
    }

    mutating func compared(_ result: WALComparison, by plan: WALComparisonPlan?, at now: Instant) {
        comparison = (result, plan, now)
    }

    mutating func forgetComparison() { comparison = nil }
    mutating func dataGivenUp(for state: DataState) {
        (isRewindAhead, comparison) = (state == .rewinding, nil)
    }
    mutating func copied() { (isFreshCopy, damagedSources, lagAtFetch) = (true, [], nil) }
    mutating func fetching(atLag bytes: UInt64?) { lagAtFetch = bytes }
    mutating func observe(_ state: DataState) { if state == .valid { isFreshCopy = false } }
    mutating func rewindEnded() { isRewindAhead = false }
}

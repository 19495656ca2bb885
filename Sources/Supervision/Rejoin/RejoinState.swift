import Consensus

/// The in-memory state that a member keeps while its data is cloned, rewound or catching up with the primary
/// (docs/internals/rejoin.md: Rejoining).
///
/// After a clone or rewind the data is in the state `joining`. It becomes `valid`, and so may be promoted,
/// once it has caught up.
struct RejoinState: Sendable {
    /// The catch-up target: a WAL position that the primary reported after the clone or rewind, and the Raft
    /// term of that report. The data becomes valid once it reaches this position. Nil until such a report
    /// arrives.
    private(set) var mark: (term: Term, position: WALPosition)?
    /// Whether this agent has recorded the state `rewinding` in its state file, but the rewind has not
    /// changed any data yet.
    private(set) var isRewindPending = false
    /// Whether this agent has cloned or rewound the data, and the data has not become valid yet.
    private(set) var isFreshCopy = false
    /// The members on which a clone found damaged pages, since this member last finished a clone or rewind.
    private(set) var damagedSources: [MemberID] = []
    /// The damaged files that clones found on their sources, and the time until which this member reports
    /// them, so that the source members check those files. Nil if no clone has found damage.
    private var damage: (files: [String], until: Instant)?
    /// How many bytes the local replay was behind the primary (`Node.ownReplayLag`) when WAL was last
    /// fetched. Nil if the lag was unknown, or no WAL was fetched since the last clone or rewind.
    private(set) var lagAtFetch: UInt64?
    /// The last comparison of the local WAL with an upstream server's WAL, or nil if there is none. `plan` is
    /// nil if the leader made the comparison while demoting the cluster to a standby cluster.
    private(set) var comparison: (result: WALComparison, plan: WALComparisonPlan?, at: Instant)?
    /// When this agent learned that the cluster has adopted a different WAL history, or nil if it has not
    /// seen such a change.
    private var historyChangedAt: Instant?
    /// Where replay was stuck when Postgres was last restarted to fetch WAL again, under which primary, and
    /// when.
    private var reread: (start: WALPosition, primary: PrimaryRecord?, at: Instant)?
    /// The queue of members that want to clone, used while this member is the primary. The queue is kept
    /// across Raft terms, because running clones continue across terms too.
    var cloneTurns = CloneQueue()

    /// Sets the catch-up target `mark` from a beacon, the description of the primary that comes with each
    /// heartbeat. While the data is joining, the first position reported in each term and on each timeline is
    /// kept. The timeline is checked too, because the server that a standby cluster replicates from can
    /// change its timeline within a term.
    mutating func heard(_ beacon: PrimaryAnnouncement, whileJoining isJoining: Bool) {
        guard isJoining else { return mark = nil }
        guard beacon.isWALSourceReady, let position = beacon.position,
            mark?.term != beacon.term || mark?.position.timeline != position.timeline
        else { return }
        mark = (beacon.term, position)
    }

    mutating func cloneMetDamage(in files: [String], of source: MemberID, at now: Instant) {
        if !damagedSources.contains(source) { damagedSources.append(source) }
        damage = (damagedFiles(at: now).filter { !files.contains($0) } + files, now + .seconds(120))
    }

    /// Returns the damaged files that recent clones found on their sources. The list is empty once the source
    /// members have had time to report the damage themselves.
    func damagedFiles(at now: Instant) -> [String] {
        damage.flatMap { now < $0.until ? $0.files : nil } ?? []
    }

    /// Whether a clone found damaged pages on `source`, and the damage is still being reported by this
    /// member. After that period callers rely on the source's own status report, which also shows when the
    /// damage is repaired.
    func hasJustMetDamage(in source: MemberID, at now: Instant) -> Bool {
        damagedSources.contains(source) && damage.map { now < $0.until } == true
    }

    /// Whether an operation that started at `begun` started after the last change of the cluster's WAL
    /// history, and so was planned for the current history.
    func isSinceHistoryChange(_ begun: Instant) -> Bool { historyChangedAt.map { begun >= $0 } ?? true }

    /// Records that the cluster has adopted a different WAL history, and forgets everything that was based on
    /// the old one. A rewind that has not started was planned for the old history, so the data is cloned
    /// instead.
    mutating func historyChanged(at now: Instant) {
        historyChangedAt = now
        comparison = nil
        isRewindPending = false
        mark = nil
    }

    mutating func compared(_ result: WALComparison, by plan: WALComparisonPlan?, at now: Instant) {
        comparison = (result, plan, now)
    }

    mutating func rereading(_ stuck: UnreplayableWAL?, under primary: PrimaryRecord?, at now: Instant) {
        reread = stuck.map { ($0.start, primary, now) }
    }

    mutating func rereadEnded(succeeded: Bool) { if !succeeded { reread = nil } }

    /// Whether Postgres was restarted for the same record within the last five minutes. Another primary may
    /// have that record intact.
    func hasJustReread(_ stuck: UnreplayableWAL, under primary: PrimaryRecord?, at now: Instant) -> Bool {
        reread.map { $0.start == stuck.start && $0.primary == primary && now - $0.at < .seconds(300) }
            ?? false
    }

    mutating func forgetComparison() { comparison = nil }
    mutating func dataGivenUp(for state: DataState) {
        isRewindPending = state == .rewinding
        comparison = nil
    }
    mutating func copied() {
        isFreshCopy = true
        damagedSources = []
        lagAtFetch = nil
    }
    mutating func fetching(atLag bytes: UInt64?) { lagAtFetch = bytes }
    mutating func observe(_ state: DataState) { if state == .valid { isFreshCopy = false } }
    mutating func rewindEnded() { isRewindPending = false }
}

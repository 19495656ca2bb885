public import Consensus

/// How a WAL position relates to the timeline history that the cluster document (the replicated cluster
/// state) records (protocol: Positions; Rejoining).
public enum HistoryRelation: Hashable, Sendable {
    /// The position is on the cluster's current timeline.
    case current
    /// The position is on an ancestor of the current timeline, at or before the point where the history
    /// branched off that ancestor. A member at this position can follow the primary without losing WAL.
    case ancestor
    /// The WAL up to the position includes records that are not part of the cluster's current history.
    case diverged
    /// The position is on a timeline of which the cluster document has no record.
    case unknown
}

/// The point at which the timeline `child` branches off from the timeline `parent`, as recorded in a line of
/// a Postgres timeline history file.
public struct TimelineFork: Hashable, Codable, Sendable {
    /// The most switches of one history file that are copied into the cluster document.
    public static let mostRecorded = 32

    public var parent: Timeline
    public var child: Timeline
    public var lsn: LSN

    public init(parent: Timeline, child: Timeline, lsn: LSN) {
        (self.parent, self.child, self.lsn) = (parent, child, lsn)
    }
}

/// A range of a member's WAL that is not part of the cluster's timeline history, such as the WAL that a
/// failed primary never sent to a standby (protocol: Rejoining).
public struct WALDivergence: Hashable, Codable, Sendable, CustomStringConvertible {
    /// The maximum number of bytes of diverged WAL that a member saves, counted from the fork.
    public static let keptBytes: UInt64 = 1 << 30

    /// The last position of the member's WAL that is still part of the cluster's history.
    public var fork: WALPosition
    /// The end of the diverged WAL.
    public var end: WALPosition

    public init(fork: WALPosition, end: WALPosition) {
        self.fork = fork
        self.end = end
    }

    public var description: String {
        "its WAL has diverged: it ends at \(end), but the cluster switched from timeline "
            + "\(fork.timeline) to a new timeline at \(fork.lsn)"
    }
}

/// Queries on the cluster's timeline history. A lineage is the record of one promotion and its timeline. It
/// is *reserved* before the promotion, and *open* once the promotion has succeeded.
extension ClusterDocument {
    public func lineage(_ timeline: Timeline) -> TimelineRecord? {
        lineages.first { $0.timeline == timeline }
    }

    /// The record of the timeline of the current primary, or of the last primary if there is none now.
    public var currentLineage: TimelineRecord? { primary.flatMap { lineage($0.timeline) } }

    /// Whether the promotion of the recorded primary has succeeded, so that standbys may follow its timeline.
    public var hasOpenPrimary: Bool { currentLineage?.status == .open }

    /// The timelines that form the cluster's history: the current timeline and its ancestors, newest first.
    /// If the latest promotion has not been seen to succeed, the list begins with the parent of its timeline.
    public var activeLineages: [TimelineRecord] {
        var chain: [TimelineRecord] = []
        var next = currentLineage
        if let reserved = next, reserved.status != .open { next = reserved.parent.flatMap(lineage) }
        while let lineage = next, chain.count <= lineages.count {
            chain.append(lineage)
            next = lineage.parent.flatMap(self.lineage)
        }
        return chain
    }

    /// Returns the LSN at which the cluster's history branches off the timeline that was reserved in the Raft
    /// term `epoch`. Returns nil unless that timeline is an ancestor of the current timeline.
    public func historyEnd(of epoch: Term) -> LSN? {
        let chain = activeLineages
        return zip(chain, chain.dropFirst()).first { $1.epoch == epoch }?.0.switchLSN
    }

    /// Whether `position` is on a timeline that is still only reserved for `member`. This means that the
    /// member's promotion began, but its success was never recorded.
    ///
    /// `member` has the parent timeline's WAL up to the fork, and no client wrote on the new timeline. With
    /// asynchronous replication, another member may have WAL of the parent timeline from after the fork.
    public func isOnUnconfirmedTimeline(_ position: WALPosition, of member: MemberID) -> Bool {
        guard let lineage = currentLineage, lineage.status == .reserved else { return false }
        return lineage.member == member && lineage.timeline == position.timeline
    }

    /// Whether all the WAL of `member`, which ends at `position`, is part of the history that the cluster
    /// will continue.
    func counts(_ position: WALPosition, of member: MemberID) -> Bool {
        switch historyRelation(of: position) {
        case .current, .ancestor: true
        case .diverged, .unknown: isOnUnconfirmedTimeline(position, of: member)
        }
    }

    public func historyRelation(of position: WALPosition) -> HistoryRelation {
        let chain = activeLineages
        guard let index = chain.firstIndex(where: { $0.timeline == position.timeline }) else {
            return lineage(position.timeline) == nil ? .unknown : .diverged
        }
        guard index > 0 else { return .current }
        guard let left = chain[index - 1].switchLSN else { return .diverged }
        return position.lsn <= left ? .ancestor : .diverged
    }

    /// Returns the LSN up to which WAL that ends at `position` agrees with the cluster's history. WAL after
    /// the fork, which is usually an incomplete record, does not count. Returns nil if the document does not
    /// know the timeline.
    func lastSharedLSN(by position: WALPosition) -> LSN? {
        switch historyRelation(of: position) {
        case .current, .ancestor: position.lsn
        case .diverged: divergence(of: position)?.fork.lsn
        case .unknown: nil
        }
    }

    /// Returns the range in which WAL that ends at `position` differs from the cluster's history. Returns nil
    /// if the WAL has not diverged, or if the document cannot trace its timeline back to the history.
    ///
    /// - Parameter lost: Promotions that the document does not record, or whose timeline IDs the document
    ///   uses for other promotions.
    public func divergence(of position: WALPosition, knowing lost: [TimelineRecord] = []) -> WALDivergence? {
        let chain = activeLineages
        var (timeline, end) = (position.timeline, position.lsn)
        for _ in 0...(lineages.count + lost.count) {
            let branch = lost.first { $0.timeline == timeline }
            if branch == nil, let index = chain.firstIndex(where: { $0.timeline == timeline }) {
                let left = index > 0 ? chain[index - 1].switchLSN : end
                guard let left, left < position.lsn || timeline != position.timeline else { return nil }
                return WALDivergence(
                    fork: WALPosition(timeline: timeline, lsn: min(left, end)), end: position)
            }
            guard let lineage = branch ?? lineage(timeline), let parent = lineage.parent,
                let start = lineage.switchLSN ?? lineage.startLSN
            else { return nil }
            (timeline, end) = (parent, min(end, start))
        }
        return nil
    }

    /// Returns whether the standby in `report` has received WAL of a timeline that its replay has not entered
    /// yet. Until replay has, nothing shows that this WAL connects with the earlier WAL.
    func isShortOfTimeline(_ report: PostgresReport?) -> Bool {
        guard let position = report?.position, let replayed = report?.replayed, replayed < position.lsn,
            let lineage = lineage(position.timeline), lineage.parent != nil, let begin = lineage.switchLSN
        else { return false }
        return replayed <= begin
    }

    /// Whether `left` is further along the cluster's history than `right`. The result is meaningful only if
    /// neither position has diverged from that history.
    public func isFresher(_ left: WALPosition, than right: WALPosition) -> Bool {
        let leftEpoch = lineage(left.timeline)?.epoch ?? 0
        let rightEpoch = lineage(right.timeline)?.epoch ?? 0
        return (leftEpoch, left.lsn) > (rightEpoch, right.lsn)
    }

    /// Returns the member whose position is furthest along the cluster's history, or nil if `held` is empty.
    /// If several members are equal, the first of them wins.
    func freshest(of held: [(MemberID, WALPosition)]) -> (member: MemberID, position: WALPosition)? {
        guard var best = held.first else { return nil }
        for line in held where isFresher(line.1, than: best.1) { best = line }
        return (member: best.0, position: best.1)
    }

    /// The furthest position on the current timeline at which a promotion began that was never seen to
    /// succeed. It is nil if there was no such promotion. The cluster's history reaches at least this far,
    /// because the chosen member held that much WAL, even though its own WAL has diverged since.
    public var furthestReservation: WALPosition? {
        guard let active = activeLineages.first else { return nil }
        let starts = lineages.filter { $0.status != .open && $0.parent == active.timeline }
            .compactMap(\.startLSN)
        return starts.max().map { WALPosition(timeline: active.timeline, lsn: $0) }
    }

    /// Adds the record of a promotion. If there are then more than 128 records, removes the oldest, but never
    /// the newest 64 of `activeLineages`.
    public mutating func append(_ lineage: TimelineRecord) {
        let kept = activeLineages.prefix(64).map(\.timeline)
        lineages.append(lineage)
        while lineages.count > 128,
            let oldest = lineages.dropLast().firstIndex(where: { !kept.contains($0.timeline) })
        {
            lineages.remove(at: oldest)
        }
    }

    /// Returns whether `lineage` is the timeline on which the cluster started, as opposed to a timeline that
    /// the cluster created by promoting a member.
    func isFirst(_ lineage: TimelineRecord) -> Bool { lineage.parent.flatMap(self.lineage)?.epoch ?? 0 == 0 }

    /// The member that was the primary on the parent of the current timeline; nil if there is none.
    var formerPrimary: MemberID? { currentLineage?.parent.flatMap { lineage($0) }?.member }
}

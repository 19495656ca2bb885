public import Consensus

/// How a position relates to the document's history (protocol: Positions; Rejoining).
public enum Standing: Hashable, Sendable {
    /// On the current lineage.
    case current
    /// On an ancestor, at or before the point where the next active lineage left it: following loses nothing.
    case ancestor
    /// Holds WAL that is not part of the current history.
    case diverged
    /// A timeline that the document does not know.
    case unknown
}

/// WAL that has diverged from the cluster's history (protocol: Rejoining).
public struct Divergence: Hashable, Codable, Sendable, CustomStringConvertible {
    /// A member saves this much of it, from the fork on.
    public static let keptBytes: UInt64 = 1 << 30

    /// The last position that is part of the history.
    public var fork: Position
    /// The end of the diverged WAL.
    public var end: Position

    public init(fork: Position, end: Position) {
        self.fork = fork
        self.end = end
    }

    public var description: String {
        "its WAL has diverged: it ends at \(end), but the cluster switched from timeline "
            + "\(fork.timeline) to a new timeline at \(fork.lsn)"
    }
}

extension ClusterDocument {
    public func lineage(_ timeline: Timeline) -> Lineage? { lineages.first { $0.timeline == timeline } }

    /// The lineage of the member that holds, or last held, the primary role.
    public var currentLineage: Lineage? { primary.flatMap { lineage($0.timeline) } }

    /// Whether there is a primary whose lineage members may follow.
    public var hasOpenPrimary: Bool { currentLineage?.status == .open }

    /// The current lineage and its ancestors, newest first. If the current one is not open, the chain begins
    /// at its parent.
    public var activeLineages: [Lineage] {
        var chain: [Lineage] = []
        var next = currentLineage
        if let reserved = next, reserved.status != .open { next = reserved.parent.flatMap(lineage) }
        while let lineage = next, chain.count <= lineages.count {
            chain.append(lineage)
            next = lineage.parent.flatMap(self.lineage)
        }
        return chain
    }

    /// Where the history leaves the WAL of the primary of an earlier epoch; nil unless that is an ancestor.
    public func historyEnd(of epoch: Term) -> LSN? {
        let chain = activeLineages
        return zip(chain, chain.dropFirst()).first { $1.epoch == epoch }?.0.switchLSN
    }

    /// Whether `member` is on the timeline that was reserved for it and never seen to open: its promotion
    /// began, and the outcome was lost.
    ///
    /// No member is fresher: this one has the parent's WAL up to the fork, and no client wrote after that.
    public func isUnopenedTip(_ position: Position, of member: MemberID) -> Bool {
        guard let lineage = currentLineage, lineage.status == .reserved else { return false }
        return lineage.member == member && lineage.timeline == position.timeline
    }

    /// Whether the WAL of `member`, which ends at `position`, is part of the history that continues.
    func counts(_ position: Position, of member: MemberID) -> Bool {
        switch standing(of: position) {
        case .current, .ancestor: true
        case .diverged, .unknown: isUnopenedTip(position, of: member)
        }
    }

    public func standing(of position: Position) -> Standing {
        let chain = activeLineages
        guard let index = chain.firstIndex(where: { $0.timeline == position.timeline }) else {
            return lineage(position.timeline) == nil ? .unknown : .diverged
        }
        guard index > 0 else { return .current }
        guard let left = chain[index - 1].switchLSN else { return .diverged }
        return position.lsn <= left ? .ancestor : .diverged
    }

    /// How far the WAL that ends at `position` agrees with the history. WAL past the fork, mostly a partial
    /// record, never counted. Nil when the document does not know the timeline.
    func historyHeld(by position: Position) -> LSN? {
        switch standing(of: position) {
        case .current, .ancestor: position.lsn
        case .diverged: divergence(of: position)?.fork.lsn
        case .unknown: nil
        }
    }

    /// Where the WAL that ends at `position` left the active lineages; nil when it did not, or when the
    /// document cannot trace it.
    ///
    /// - Parameter lost: promotions that the document lacks, or whose timeline numbers it uses for others.
    public func divergence(of position: Position, knowing lost: [Lineage] = []) -> Divergence? {
        let chain = activeLineages
        var (timeline, end) = (position.timeline, position.lsn)
        for _ in 0...(lineages.count + lost.count) {
            let branch = lost.first { $0.timeline == timeline }
            if branch == nil, let index = chain.firstIndex(where: { $0.timeline == timeline }) {
                let left = index > 0 ? chain[index - 1].switchLSN : end
                guard let left, left < position.lsn || timeline != position.timeline else { return nil }
                return Divergence(
                    fork: Position(timeline: timeline, lsn: min(left, end)), end: position)
            }
            guard let lineage = branch ?? lineage(timeline), let parent = lineage.parent,
                let start = lineage.switchLSN ?? lineage.startLSN
            else { return nil }
            (timeline, end) = (parent, min(end, start))
        }
        return nil
    }

    /// Whether `left` holds more of the history than `right`. Only for positions that are not diverged.
    public func isFresher(_ left: Position, than right: Position) -> Bool {
        let leftEpoch = lineage(left.timeline)?.epoch ?? 0
        let rightEpoch = lineage(right.timeline)?.epoch ?? 0
        return (leftEpoch, left.lsn) > (rightEpoch, right.lsn)
    }

    /// The member with the most of the history; the first among equals.
    func freshest(of held: [(MemberID, Position)]) -> (member: MemberID, position: Position)? {
        guard var best = held.first else { return nil }
        for line in held where isFresher(line.1, than: best.1) { best = line }
        return (member: best.0, position: best.1)
    }

    /// The furthest start of a promotion from the active timeline that never opened. The history reaches at
    /// least this far: the chosen member held that much, though its own WAL has diverged since.
    public var furthestReservation: Position? {
        guard let active = activeLineages.first else { return nil }
        let starts = lineages.filter { $0.status != .open && $0.parent == active.timeline }
            .compactMap(\.startLSN)
        return starts.max().map { Position(timeline: active.timeline, lsn: $0) }
    }

    /// Adds a lineage, and forgets the oldest beyond 128 that are not among the active chain's newest 64.
    public mutating func append(_ lineage: Lineage) {
        let kept = activeLineages.prefix(64).map(\.timeline)
        lineages.append(lineage)
        while lineages.count > 128,
            let oldest = lineages.dropLast().firstIndex(where: { !kept.contains($0.timeline) })
        {
            lineages.remove(at: oldest)
        }
    }
}

import Consensus

/// The primary's queue that decides which members may clone now (docs/internals/rejoin.md: Clones).
///
/// Each clone uses two walsenders and loads the primary's disk, so only a few clones run at once. A member
/// that is allowed to clone is said to have a *turn*.
struct CloneQueue: Sendable {
    /// A member that wants to clone, or is already cloning.
    struct Request {
        let member: MemberID
        /// Whether the member is in the primary region.
        let isInPrimaryRegion: Bool
        let isCloning: Bool
    }

    /// The maximum number of concurrent clones in the primary region. All other regions together have the
    /// same limit.
    private static let limit = 2
    /// A member that does not start its clone within this time loses its turn and moves to the end of the
    /// queue.
    private static let timeout = Duration.seconds(30)

    /// The queue, in the order in which the members asked. `since` is when the member got its turn or was
    /// last seen cloning, and is nil while the member waits.
    private var turns: [(member: MemberID, since: Instant?)] = []

    /// Updates the queue from the current requests, and returns the members that may clone now. The primary
    /// region has its own limit, so that its members do not wait for slow clones to other regions.
    mutating func share(among requests: [Request], at now: Instant) -> [MemberID] {
        func request(of member: MemberID) -> Request? { requests.first { $0.member == member } }
        turns.removeAll { request(of: $0.member) == nil }
        for request in requests where !turns.contains(where: { $0.member == request.member }) {
            turns.append((request.member, nil))
        }
        // A running clone keeps its turn, even if an earlier leader granted that turn.
        for index in turns.indices where request(of: turns[index].member)?.isCloning == true {
            turns[index].since = now
        }
        func isIdle(_ turn: (member: MemberID, since: Instant?)) -> Bool {
            turn.since.map { $0 < now - Self.timeout } ?? false
        }
        turns = turns.filter { !isIdle($0) } + turns.filter(isIdle).map { ($0.member, nil) }
        for isNear in [true, false] {
            let line = turns.indices.filter { request(of: turns[$0].member)?.isInPrimaryRegion == isNear }
            var free = Self.limit - line.count { turns[$0].since != nil }
            for index in line where free > 0 && turns[index].since == nil {
                turns[index].since = now
                free -= 1
            }
        }
        return turns.filter { $0.since != nil }.map(\.member)
    }
}

extension Node {
    /// Updates the primary's clone queue from the members' status reports, and returns the members that may
    /// clone now.
    mutating func shareCloneTurns() -> [MemberID] {
        let asking = peers.reports.filter { heard in
            (heard.report.dataState == .cloning || heard.report.asksToCopy == true)
                && isReachable(heard.member) && document?.member(heard.member)?.kind == .data
        }.map { heard in
            CloneQueue.Request(
                member: heard.member, isInPrimaryRegion: isInPrimaryRegion(heard.member),
                isCloning: heard.report.copying == true)
        }
        return rejoin.cloneTurns.share(among: asking, at: now)
    }

    private func isInPrimaryRegion(_ member: MemberID) -> Bool {
        document?.member(member)?.region == document?.primaryRegion
    }

    var hasCloneTurn: Bool { freshBeacon?.copiers?.contains(me) ?? true }

    /// Whether this member is first in the clone queue, and so may discard its outdated data. Outdated data
    /// is still useful if the primary is lost, so only one member in the primary region and one member
    /// outside it discard their data at a time.
    var isNextToClone: Bool {
        guard let copiers = freshBeacon?.copiers else { return true }
        return copiers.first { isInPrimaryRegion($0) == isInPrimaryRegion(me) } == me
    }

    var cloneWait: String {
        if isSourceReachable, let offer = awaitedCloneSource {
            return "waiting for \(offer) to report its status before cloning from it"
        }
        guard isSourceReachable, !hasCloneTurn || isWALRemoved else {
            return sourceStatus?.waitText ?? "waiting for a primary to clone from"
        }
        let others = (freshBeacon?.copiers ?? []).filter {
            $0 != me && isInPrimaryRegion($0) == isInPrimaryRegion(me)
        }
        let names = others.map(\.name).joined(separator: " and ")
        return "waiting for its turn to clone from the primary" + (names.isEmpty ? "" : ", after \(names)")
    }
}

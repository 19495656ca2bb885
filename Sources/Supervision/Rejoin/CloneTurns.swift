import Consensus

/// Which members may clone the primary now (protocol: Rejoining).
///
/// Each clone takes two walsenders and the primary's disk, so only a few run at once.
struct CloneTurns: Sendable {
    struct Request {
        let member: MemberID
        /// The member is in the primary region.
        let isNear: Bool
        let isCloning: Bool
    }

    private static let limit = 2
    /// A member that does not use its turn within this time gives it to the next.
    private static let timeout = Duration.seconds(30)

    /// In the order of the requests. `since` is when the member got its turn; nil while it waits.
    private var turns: [(member: MemberID, since: Instant?)] = []

    /// The primary region has turns of its own, because a clone to another region takes long.
    mutating func share(among requests: [Request], at now: Instant) -> [MemberID] {
        func request(of member: MemberID) -> Request? { requests.first { $0.member == member } }
        turns.removeAll { request(of: $0.member) == nil }
        for request in requests where !turns.contains(where: { $0.member == request.member }) {
            turns.append((request.member, nil))
        }
        // A clone that has begun keeps its turn, whichever leader gave it.
        for index in turns.indices where request(of: turns[index].member)?.isCloning == true {
            turns[index].since = now
        }
        func isIdle(_ turn: (member: MemberID, since: Instant?)) -> Bool {
            turn.since.map { $0 < now - Self.timeout } ?? false
        }
        turns = turns.filter { !isIdle($0) } + turns.filter(isIdle).map { ($0.member, nil) }
        for isNear in [true, false] {
            let line = turns.indices.filter { request(of: turns[$0].member)?.isNear == isNear }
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
    /// On the primary: the members that may clone now.
    mutating func shareCloneTurns() -> [MemberID] {
        let asking = peers.reports.filter { heard in
            (heard.report.dataState == .cloning || heard.report.asksToCopy == true)
                && isReachable(heard.member) && document?.member(heard.member)?.kind == .data
        }.map { heard in
            CloneTurns.Request(
                member: heard.member, isNear: isNear(heard.member), isCloning: heard.report.copying == true)
        }
        return rejoin.cloneTurns.share(among: asking, at: now)
    }

    private func isNear(_ member: MemberID) -> Bool {
        document?.member(member)?.region == document?.primaryRegion
    }

    var hasCloneTurn: Bool { freshBeacon?.copiers?.contains(me) ?? true }

    /// Outdated data is still of use if the primary is lost, so members discard it one at a time: one in the
    /// primary region, and one outside.
    var isNextToClone: Bool {
        guard let copiers = freshBeacon?.copiers else { return true }
        return copiers.first { isNear($0) == isNear(me) } == me
    }

    var cloneWait: String {
        if isSourceReachable, let offer = unheardOffer {
            return "waiting for \(offer) to report its status before cloning from it"
        }
        guard isSourceReachable, !hasCloneTurn || isWALRemoved else {
            return sourceWait ?? "waiting for a primary to clone from"
        }
        let others = (freshBeacon?.copiers ?? []).filter { $0 != me && isNear($0) == isNear(me) }
        let names = others.map(\.name).joined(separator: " and ")
        return "waiting for its turn to clone from the primary" + (names.isEmpty ? "" : ", after \(names)")
    }
}

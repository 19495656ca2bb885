import Consensus

/// The results of this member's latest checks whether large packets reach the other members.
struct PathTracker: Sendable {
    /// How long a result stays valid. A round of checks takes up to half of this time.
    private static let validity = Duration.seconds(10)

    private var checks: [PathCheck] = []
    private var checkedAt = Instant.distantPast

    mutating func checked(_ checks: [PathCheck], at now: Instant) { (self.checks, checkedAt) = (checks, now) }

    func current(at now: Instant) -> [PathCheck] { now - checkedAt < Self.validity ? checks : [] }
}

/// Finds out whose network drops large packets and passes small ones, as a wrong MTU does
/// (docs/internals/resources.md: Large packets).
///
/// The agents' own messages travel in small packets, so such a fault stops WAL and clients while the lease is
/// still renewed. Each check tests one direction, and the members share their results.
extension Node {
    /// The members to which the daemon should send large packets. Normally only the paths to and from the
    /// primary are checked. If packets may be getting lost, the voters are checked too, because the paths
    /// between them show whether one of them would do better than the primary.
    public var pathsToCheck: [Member] {
        guard let document, isInCluster else { return [] }
        let isUrgent = suspectsPacketLoss
        return document.members.filter { member in
            member.id != me && isReachable(member.id)
                && (isLeader || member.id == raft.leader || isUrgent && document.voters.contains(member.id))
        }
    }

    /// Whether commits are stalled, or any member has lost a large packet.
    public var suspectsPacketLoss: Bool {
        if isOpen ? writesStalledAt != nil : freshBeacon?.stalledMilliseconds != nil { return true }
        return paths.current(at: now).contains { $0.lostBytes != nil }
            || peers.reports.contains { heard in
                heard.report.paths?.contains { $0.lostBytes != nil } == true && isReachable(heard.member)
            }
    }

    var pathsToReport: [PathCheck]? {
        guard suspectsPacketLoss else { return nil }
        // The leader's passed checks are left out, because they would lengthen every heartbeat of a large
        // cluster.
        let checks = paths.current(at: now).filter { !isLeader || $0.lostBytes != nil }
        return checks.isEmpty ? nil : checks
    }

    /// Returns the latest check of the path from `sender` to `receiver`, or nil if there is none.
    func pathCheck(from sender: MemberID, to receiver: MemberID) -> PathCheck? {
        if sender == me { return paths.current(at: now).first { $0.member == receiver } }
        guard isReachable(sender) else { return nil }
        return peers.report(of: sender)?.report.paths?.first { $0.member == receiver }
    }

    /// Returns the members with which `member` can't exchange large packets, each with a failed check of one
    /// of the two directions.
    private func brokenPaths(of member: MemberID) -> [(peer: MemberID, check: PathCheck)] {
        (document?.members ?? []).compactMap { peer in
            let checks = [pathCheck(from: member, to: peer.id), pathCheck(from: peer.id, to: member)]
            return checks.compactMap(\.self).first { $0.lostBytes != nil }.map { (peer.id, $0) }
        }
    }

    /// A description of the loss if large packets are lost between this member and each of the other
    /// reachable voters, of which there must be at least two. Otherwise it is nil.
    var lossOfLargePackets: String? {
        guard suspectsPacketLoss, let voters = document?.voters.all.filter({ $0 != me && isReachable($0) }),
            voters.count >= 2
        else { return nil }
        let broken = brokenPaths(of: me)
        return voters.allSatisfy { voter in broken.contains { $0.peer == voter } } ? describe(broken) : nil
    }

    /// Whether `member` has proven that its large packets reach all reachable voters but this one, and none
    /// of them has lost a packet to it.
    func exchangesLargePackets(_ member: MemberID) -> Bool {
        let others = document?.voters.all.filter { $0 != me && $0 != member && isReachable($0) } ?? []
        return others.allSatisfy { pathCheck(from: member, to: $0) != nil }
            && brokenPaths(of: member).allSatisfy { $0.peer == me }
    }

    /// Records a shortage if this member has several broken paths, and so is taken to have the fault.
    mutating func watchPaths() {
        guard suspectsPacketLoss else { return }
        let broken = brokenPaths(of: me)
        if broken.count > 1 { shortages.observed(Shortage(.packetSize, describe(broken)), at: now) }
    }

    /// The alarm about a single broken path, which its sender raises. It is delayed, because other paths may
    /// turn out to be broken too.
    var packetProblem: Problem? {
        guard suspectsPacketLoss, !shortages.current(at: now).contains(where: { $0.resource == .packetSize })
        else { return nil }
        let broken = brokenPaths(of: me)
        guard let path = broken.first, path.check.member == path.peer, brokenPaths(of: path.peer).count == 1
        else { return nil }
        return Problem.alarm(
            .resourceExhausted, of: me.name, part: Shortage.Resource.packetSize.rawValue,
            "\(me): \(describe(broken))", remedy: Shortage.Resource.packetSize.remedy(on: me)
        ).routine(for: PathCheck.calmInterval * 2)
    }

    private func describe(_ broken: [(peer: MemberID, check: PathCheck)]) -> String {
        let names = broken.map(\.peer.name).joined(separator: ", ")
        let (lost, passed) = (broken.first?.check.lostBytes ?? 0, broken.first?.check.passedBytes ?? 0)
        return "the network between \(me) and \(names) drops large packets (\(lost) bytes), and passes "
            + "packets of \(passed) bytes; possible cause: a wrong MTU"
    }
}

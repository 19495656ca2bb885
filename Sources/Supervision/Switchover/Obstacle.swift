import Consensus

/// A reason against handing the primary role to a member.
///
/// A decision uses the first obstacle that applies, and `explain` lists all. So an obstacle that only follows
/// from another returns no text.
struct Obstacle: Sendable {
    enum Scope: Sendable {
        case always
        /// Does not apply to a target that an operator names, which gets a vote and joins the synchronous
        /// set.
        case unlessNamed
        /// Does not apply when the primary is dead, since no standby can stream from it.
        case whileStreaming
        /// Applies to the primary on record, and only while it holds the role.
        case whilePrimary
    }

    let scope: Scope
    /// Whether the obstacle, where it applies, ends without an operator, so that a command waits for that.
    private(set) var passes: @Sendable (Node, Member, ClusterDocument) -> Bool
    /// A sentence about the member; nil when the obstacle does not apply.
    let text: @Sendable (Node, Member, ClusterDocument) -> String?

    private init(
        _ scope: Scope = .always, passes: Bool = false,
        _ text: @escaping @Sendable (Node, Member, ClusterDocument) -> String?
    ) {
        self.scope = scope
        self.passes = { _, _, _ in passes }
        self.text = text
    }

    private func passing(where condition: @escaping @Sendable (Node, Member, ClusterDocument) -> Bool)
        -> Obstacle
    {
        var obstacle = self
        obstacle.passes = condition
        return obstacle
    }

    static let all = onRecord + inItsState

    /// Obstacles that follow from the document.
    private static let onRecord = [
        Obstacle(.whilePrimary) { _, member, document in
            member.id == document.primary?.member ? "\(member.id) is the primary already" : nil
        },
        Obstacle { _, member, _ in
            member.kind == .witness
                ? "\(member.id) is a \(member.kindName) and has no data, so it can't become the primary" : nil
        },
        Obstacle { _, member, document in
            if member.region == document.primaryRegion { return nil }
            return "\(member.id) is in region \(member.region), but the primary must be in region "
                + "\(document.primaryRegion)"
        },
        Obstacle { _, member, _ in
            guard member.neverLeads, member.kind != .witness else { return nil }
            return "\(member.id) is tagged nofailover or priority=0, so it can't become the primary"
        },
        Obstacle(.unlessNamed) { _, member, document in
            if document.voters.contains(member.id) || member.isLeaving || document.bars(member) { return nil }
            return "\(member.id) is not a voter (`matriarch switchover --to \(member.id)` makes it a "
                + "voter)"
        }.passing { _, member, document in document.reasonNotToVote(member.id) == nil },
        Obstacle { _, member, document in
            if document.voters.contains(member.id) || !member.isLeaving { return nil }
            return "\(member.id) is being removed"
        },
    ]

    /// Obstacles that follow from the member's report.
    private static let inItsState = [
        Obstacle { node, member, _ in
            node.freshReport(of: member.id) == nil ? "\(member.id) is not reachable" : nil
        },
        Obstacle { node, member, document in
            // A member that the document bars only repeats that reason in its report.
            guard let unfit = node.freshReport(of: member.id)?.unfit, !document.bars(member) else {
                return nil
            }
            return "\(member.id) can't become the primary: \(unfit)"
        }.passing { node, member, _ in
            node.freshReport(of: member.id)?.unfitCode?.isTemporary ?? false
        },
        Obstacle(passes: true) { node, member, document in
            guard let report = node.freshReport(of: member.id), report.dataState != .valid,
                member.kind == .data, report.unfit == nil || document.bars(member)
            else { return nil }
            return "\(member.id) \(report.dataState.condition)"
        },
        Obstacle(.unlessNamed) { node, member, document in
            guard document.durability.isQuorum, !document.durability.counts(member.id),
                node.freshReport(of: member.id)?.dataState == .valid, !document.bars(member)
            else { return nil }
            if document.isSpareInZone(member) {
                return
                    "\(member.id) is not a synchronous standby. It has the same `zone` setting as "
                    + "the primary, and commits must reach a standby in another zone"
            }
            return "\(member.id) is not a synchronous standby yet: acknowledged writes could be lost"
        }.passing { _, member, document in !member.tags.contains("nosync") && !document.isSpareInZone(member)
        },
        Obstacle(.whileStreaming) { node, member, _ in
            guard let report = node.freshReport(of: member.id), report.dataState == .valid else { return nil }
            return report.streaming ? nil : "\(member.id) is not streaming"
        }.passing { node, member, _ in node.freshReport(of: member.id)?.state != .failed },
        lag,
    ]

    /// After a WAL switch each standby is up to a segment behind until its next report.
    static let lag = Obstacle(passes: true) { node, member, document in
        guard let report = node.freshReport(of: member.id), report.dataState == .valid,
            let newest = node.newestKnown, let theirs = report.position
        else { return nil }
        let lag = max(theirs.lsn, node.progress(of: member.id)?.flushed ?? .zero).behind(newest.lsn)
        guard lag > document.maximumLagOnFailover else { return nil }
        return "\(member.id) is \(lag.byteSize) behind, more than maximum_lag_on_failover "
            + "(\(document.maximumLagOnFailover.byteSize))"
    }
}

extension Node {
    /// Why the role can't be handed to this member now; nil when it can. Leaders come from the primary
    /// region, unless another is given.
    func refusal(
        of target: MemberID, unlessStreaming: Bool = true, unlessVoter: Bool = true, in region: String? = nil
    ) -> String? {
        guard var document, let member = document.member(target) else { return "\(target) is not a member" }
        if let region, region != document.primaryRegion { document.primaryRegion = region }
        for obstacle in Obstacle.all {
            switch obstacle.scope {
            case .always, .whilePrimary: break
            case .unlessNamed: if !unlessVoter { continue }
            case .whileStreaming: if !unlessStreaming { continue }
            }
            if let text = obstacle.text(self, member, document) { return text }
        }
        return nil
    }

    /// Whether only temporary obstacles keep a member from taking over in `region`.
    func isAboutToBeAble(_ member: MemberID, in region: String, isNamed: Bool = true) -> Bool {
        guard var document, let member = document.member(member) else { return false }
        document.primaryRegion = region
        let found = Obstacle.all.filter {
            (!isNamed || $0.scope != .unlessNamed) && $0.text(self, member, document) != nil
        }
        return !found.isEmpty && found.allSatisfy { $0.passes(self, member, document) }
    }

    /// Whether the member streams, and only its lag keeps it from taking over in `region`.
    func isCatchingUp(_ member: MemberID, in region: String) -> Bool {
        guard let document, let record = document.member(member),
            let lag = Obstacle.lag.text(self, record, document)
        else { return false }
        return refusal(of: member, unlessVoter: false, in: region) == lag
    }

    /// The member's last report, if the member is reachable.
    fileprivate func freshReport(of member: MemberID) -> MemberReport? {
        if member == me { return ownReport() }
        return isReachable(member) ? report(of: member)?.report : nil
    }

    /// The position that lag is measured against. A leader whose Postgres hangs has no position of its own.
    fileprivate var newestKnown: Position? {
        isLeader ? postgres.report?.position ?? peers.lastPrimary : peers.lastPrimary
    }
}

extension ClusterDocument {
    /// Whether the member's record in the document bars it from leading.
    fileprivate func bars(_ member: Member) -> Bool { member.neverLeads || member.region != primaryRegion }
}

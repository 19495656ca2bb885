import Consensus

/// A check for one reason why a member can't become the primary.
///
/// The agent's decisions use the first obstacle that applies, while `matriarch explain` lists all that apply.
/// To keep that list free of repetition, an obstacle returns no text if it is only a consequence of another
/// obstacle.
struct PromotionObstacle: Sendable {
    /// The situations in which an obstacle is checked.
    enum Scope: Sendable {
        case always
        /// The obstacle does not apply to a target that an operator names. The switchover makes a named
        /// target a voter and a synchronous standby.
        case unlessNamed
        /// The obstacle does not apply while the primary is down, because no standby can stream then.
        case whileStreaming
        /// The obstacle applies to the member that the cluster document lists as the primary, and only while
        /// that member still holds the role.
        case whilePrimary
        /// The obstacle is the member's lag, which a caller may ask to ignore.
        case lag
    }

    let scope: Scope
    /// Returns whether the obstacle is temporary, meaning that it goes away without an operator's action. A
    /// command waits for a temporary obstacle instead of failing.
    private(set) var passes: @Sendable (Node, Member, ClusterDocument) -> Bool
    /// Returns a sentence that describes the obstacle for the member, or nil if the obstacle does not apply.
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
        -> PromotionObstacle
    {
        var obstacle = self
        obstacle.passes = condition
        return obstacle
    }

    static let all = onRecord + fromStatusReport

    /// The obstacles that depend only on the cluster document, the configuration that all agents share.
    private static let onRecord = [
        PromotionObstacle(.whilePrimary) { _, member, document in
            member.id == document.primary?.member ? "\(member.id) is the primary already" : nil
        },
        PromotionObstacle { _, member, _ in
            member.kind == .witness
                ? "\(member.id) is a \(member.kindName) and has no data, so it can't become the primary" : nil
        },
        PromotionObstacle { _, member, document in
            if member.region == document.primaryRegion { return nil }
            return "\(member.id) is in region \(member.region), but the primary must be in region "
                + "\(document.primaryRegion)"
        },
        PromotionObstacle { _, member, _ in
            guard member.neverLeads, member.kind != .witness else { return nil }
            return "\(member.id) is tagged nofailover or priority=0, so it can't become the primary"
        },
        PromotionObstacle(.unlessNamed) { _, member, document in
            if document.voters.contains(member.id) || member.isLeaving || document.bars(member) { return nil }
            return "\(member.id) is not a voter (`matriarch switchover --to \(member.id)` makes it a "
                + "voter)"
        }.passing { _, member, document in document.reasonNotToVote(member.id) == nil },
        PromotionObstacle { _, member, document in
            if document.voters.contains(member.id) || !member.isLeaving { return nil }
            return "\(member.id) is being removed"
        },
    ]

    /// The obstacles that depend on the member's latest status report.
    private static let fromStatusReport = [
        PromotionObstacle { node, member, _ in
            node.freshReport(of: member.id) == nil ? "\(member.id) is not reachable" : nil
        },
        PromotionObstacle { node, member, document in
            // If the cluster document already bars the member, its status report only repeats that reason, so
            // the reason is not listed twice.
            guard let unfit = node.freshReport(of: member.id)?.unfit, !document.bars(member) else {
                return nil
            }
            return "\(member.id) can't become the primary: \(unfit)"
        }.passing { node, member, _ in
            node.freshReport(of: member.id)?.unfitCode?.isTemporary ?? false
        },
        PromotionObstacle(passes: true) { node, member, document in
            guard let report = node.freshReport(of: member.id), report.dataState != .valid,
                member.kind == .data, report.unfit == nil || document.bars(member)
            else { return nil }
            return "\(member.id) \(report.dataState.condition)"
        },
        PromotionObstacle(.unlessNamed) { node, member, document in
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
        PromotionObstacle(.whileStreaming) { node, member, _ in
            guard let report = node.freshReport(of: member.id), report.dataState == .valid else { return nil }
            return report.streaming ? nil : "\(member.id) is not streaming"
        }.passing { node, member, _ in node.freshReport(of: member.id)?.state != .failed },
        lag,
    ]

    /// The obstacle for a member that is more than `maximum_lag_on_failover` behind. It is temporary: for
    /// example, after a WAL switch every standby appears up to one segment behind until its next status
    /// report.
    static let lag = PromotionObstacle(.lag, passes: true) { node, member, document in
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
    /// Returns the reason why `target` can't become the primary now, or nil if it can.
    ///
    /// - Parameter unlessStreaming: Whether the target must be streaming.
    /// - Parameter unlessVoter: Whether the target must already be a voter and, with synchronous replication,
    ///   a synchronous standby.
    /// - Parameter region: The region that the new primary must be in, or nil for the current primary region.
    func refusal(
        of target: MemberID, unlessStreaming: Bool = true, unlessVoter: Bool = true,
        ignoringLag: Bool = false, in region: String? = nil
    ) -> String? {
        guard var document, let member = document.member(target) else { return "\(target) is not a member" }
        if let region, region != document.primaryRegion { document.primaryRegion = region }
        for obstacle in PromotionObstacle.all {
            switch obstacle.scope {
            case .always, .whilePrimary: break
            case .unlessNamed: if !unlessVoter { continue }
            case .lag: if ignoringLag { continue }
            case .whileStreaming: if !unlessStreaming { continue }
            }
            if let text = obstacle.text(self, member, document) { return text }
        }
        return nil
    }

    /// Whether `member` can't become the primary in `region` now, but all of its obstacles are temporary.
    /// `isNamed` says whether an operator named the member as the target.
    func hasOnlyTemporaryObstacles(_ member: MemberID, in region: String, isNamed: Bool = true) -> Bool {
        guard var document, let member = document.member(member) else { return false }
        document.primaryRegion = region
        let found = PromotionObstacle.all.filter {
            (!isNamed || $0.scope != .unlessNamed) && $0.text(self, member, document) != nil
        }
        return !found.isEmpty && found.allSatisfy { $0.passes(self, member, document) }
    }

    /// Whether `member` is streaming, and only its replication lag keeps it from becoming the primary in
    /// `region`.
    func isCatchingUp(_ member: MemberID, in region: String) -> Bool {
        guard let document, let record = document.member(member),
            let lag = PromotionObstacle.lag.text(self, record, document)
        else { return false }
        return refusal(of: member, unlessVoter: false, in: region) == lag
    }

    /// Returns the latest status report of `member`, or nil if the member is unreachable.
    fileprivate func freshReport(of member: MemberID) -> MemberReport? {
        if member == me { return ownReport() }
        return isReachable(member) ? peers.report(of: member)?.report : nil
    }

    /// The newest known WAL position of the primary, against which lag is measured. A leader whose Postgres
    /// hangs has no current position, so it uses the last position reported by a primary.
    fileprivate var newestKnown: WALPosition? {
        isLeader ? postgres.report?.position ?? peers.lastPrimary : peers.lastPrimary
    }
}

extension ClusterDocument {
    /// Whether the cluster document forbids `member` to become the primary, because of the member's tags,
    /// kind or region.
    fileprivate func bars(_ member: Member) -> Bool { member.neverLeads || member.region != primaryRegion }
}

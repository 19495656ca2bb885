public import Consensus

/// Identifies the operator who accepted a possible loss of writes, and the time of that decision. These
/// values are only displayed.
public struct DataLossConsent: Hashable, Codable, Sendable {
    /// The operator's account and the node on which the command was run, such as `root on pg2`.
    public var by: String
    /// The time of the decision, in seconds since 1970, by the clock of the agent that received the command.
    public var at: Int64

    public init(by: String, at: Int64) {
        self.by = by
        self.at = at
    }
}

/// An operator's decision to continue although acknowledged writes may be lost (protocol: Overrides). The
/// cluster document keeps every override permanently.
public struct OperatorOverride: Hashable, Codable, Sendable {
    /// The command that created the override.
    public enum Kind: String, Hashable, Codable, Sendable {
        /// `matriarch failover --force`: a member is promoted that the safety rules would not promote.
        case failover = "failover"
        /// `matriarch quorum force`: the cluster continues without a majority of its voters.
        case quorum = "quorum"
    }

    public var kind: Kind
    /// The member to promote; nil to promote the member with the most WAL.
    public var target: MemberID?
    /// The operator's account and node, such as `root on pg2`.
    public var by: String
    /// The time of the operator's decision, in seconds since 1970.
    public var at: Int64
    /// The Raft term in which the operator decided.
    public var term: Term
    /// The lines that told the operator which WAL and which members were known to be missing.
    public var loss: [String]
    /// Whether the override can still be used. It becomes false when the cluster has a primary again.
    public var isPending = true

    enum CodingKeys: String, CodingKey {
        case kind
        case target
        case by
        case term
        case loss
        case at = "at_seconds"
        case isPending = "pending"
    }

    init(_ kind: Kind, target: MemberID?, _ consent: DataLossConsent, term: Term, loss: [String]) {
        self.kind = kind
        self.target = target
        by = consent.by
        at = consent.at
        self.term = term
        self.loss = loss
    }
}

/// Implements `matriarch failover --force`. The command skips the checks for synchronous standbys and for
/// replication lag. Fencing, and the need for a majority of the voters to stop replication, still apply.
extension Node {
    /// Handles `matriarch failover --force` on the Raft leader, and proposes the override for the cluster
    /// document.
    ///
    /// - Parameter wanted: the member that the operator named; nil to let the leader choose.
    /// - Parameter consent: nil for a dry run, which only reports what would be lost.
    mutating func handleForcedFailoverCommand(
        to wanted: MemberID?, _ consent: DataLossConsent?, _ document: ClusterDocument
    ) -> CommandAnswer {
        if let answer = refusalToForce(document) { return answer }
        let override = OperatorOverride(
            .failover, target: wanted, consent ?? DataLossConsent(by: "", at: 0), term: raft.term, loss: [])
        let target: MemberID
        switch choose(with: override) {
        case .wait(let reason): return .refused(barredText(wanted, reason))
        case .promote(let member): target = member
        case .pull: target = me
        }
        let loss = knownLoss(document, override)
        let lines =
            loss + [
                "\(target) will be promoted with all the WAL that it can fetch from the reachable members"
            ]
        guard consent != nil else { return CommandAnswer(verdict: .accepted, lines: lines, target: target) }
        if case .pull = choose(with: nil) { leadership?.promotion.giveUpPull() }
        var next = document
        next.overrides.append(override)
        next.overrides[next.overrides.count - 1].target = target
        next.overrides[next.overrides.count - 1].loss = loss
        record(
            .forcedFailover, .alarm,
            "\(target) is being promoted, forced by \(override.by). Possible data loss: "
                + "\(loss.joined(separator: "; "))")
        stepRaft(.propose(next))
        return CommandAnswer(verdict: .accepted, lines: lines, target: target)
    }

    /// Returns the answer to the operator if a failover can't or need not be forced now; nil if it can be
    /// forced.
    private func refusalToForce(_ document: ClusterDocument) -> CommandAnswer? {
        if isCurrentPrimary, let hang {
            // A hung primary can't do a clean switchover, so it must be killed before it can be replaced.
            let isAllowed = document.durability.isQuorum || settings.hangFailover || isPaused
            let way =
                "Set hang_failover to `on` on \(me) and run `systemctl reload matriarchd`; then another "
                + "member takes over"
            let reason =
                "--force can't replace a hung primary. \(me) is primary and hangs (\(hang)), "
                + "and \(hangOutcome)"
            return .refused(isAllowed ? reason : "\(reason). \(way)")
        }
        if writesAsPrimary {
            let reason =
                "\(me) is primary, so no failover is needed. To change the primary, use "
                + "`matriarch switchover`"
            return .refused(reason)
        }
        if let promotionBan { return .refused(promotionBan) }
        if isPaused {
            let reason = "the cluster is paused: no member is promoted until you run `matriarch resume`"
            return .refused(reason)
        }
        guard needsFreeze, raft.canPropose, let since = leadership?.promotion.majorityFrozenAt,
            now - since >= raft.timings.freezeGrace
        else {
            let reason =
                decision.reason ?? "the leader \(me) is in the middle of another step "
                + "(rule \(decision.rule)). Try again in a few seconds"
            return .tryAgain("a failover can't be forced yet: \(reason)")
        }
        guard blocksFailover(chooseFreshest()) else {
            return .tryAgain("an automatic failover is under way")
        }
        return nil
    }

    /// Returns the error message for the case that no member can be promoted even with the override. If a
    /// member is excluded only by its tags, the message suggests naming that member with `--to`.
    private func barredText(_ wanted: MemberID?, _ reason: String) -> String {
        guard let document, let promotion = leadership?.promotion else { return reason }
        let here = [false, true].flatMap { frozenPositions(document, promotion, areReset: $0) }.map(\.0)
        if let wanted, !here.contains(wanted) { return "\(wanted) is not reachable, or holds no valid data" }
        let barred = here.filter { document.member($0)?.neverLeads == true && document.voters.contains($0) }
        guard wanted == nil, let first = barred.first else { return reason }
        return
            "no remaining member may be promoted. \(first) is excluded only by its tags: to promote "
            + "it anyway, add "
            + "`--to \(first)`"
    }

    /// Returns lines that describe what a forced failover is known to lose: the bytes of WAL that the
    /// responding members lack, and how many seconds ago each missing member was last heard.
    private func knownLoss(_ document: ClusterDocument, _ override: OperatorOverride) -> [String] {
        guard let promotion = leadership?.promotion else { return [] }
        let usable = usablePositions(document, promotion, override)
        let here = frozenPositions(document, promotion) + frozenPositions(document, promotion, areReset: true)
        guard let best = document.freshest(of: usable) else { return [] }
        let known = furthestKnown(best.position, document, promotion)
        let away = document.members.map(\.id).filter { member in
            document.member(member)?.kind == .data && !here.contains { $0.0 == member }
        }
        // WAL that this leader has tried and failed to fetch counts as lost, like the WAL of an unreachable
        // member.
        let held = document.freshest(of: usable.filter { !promotion.pulled.contains($0.0) }) ?? best
        let unfetched = usable.filter { document.isFresher($0.1, than: held.position) }
        let flaws = promotion.answers.compactMap { member, answer in answer.flaw.map { "\(member): \($0)" } }
        if promotion.answer(of: best.member)?.isReset == true {
            return flaws + [
                "the promoted data may be inconsistent, and how many writes it lacks is not known. "
                    + "The other members keep their data until you run `matriarch reinit` for them"
            ]
        }
        return flaws + lossText(held: held, known: known, away: away, document)
            + unfetched.map { "\($0.0) has WAL up to \($0.1), which \(me) could not fetch" }
    }

    /// Returns the lines that describe the data loss to the operator before the operator consents. The same
    /// lines are stored in the `OperatorOverride`.
    ///
    /// - Parameter held: the available member with the most WAL, and the end of that WAL.
    /// - Parameter known: the furthest WAL position that the cluster is known to have reached.
    /// - Parameter away: the members that are unreachable or have no usable WAL.
    func lossText(
        held: (member: MemberID, position: WALPosition), known: WALPosition, away: [MemberID],
        _ document: ClusterDocument
    ) -> [String] {
        let bytes = held.position.lsn.behind(known.lsn)
        var lines = [
            bytes == 0
                ? "\(held.member) has all WAL up to the last known WAL position, \(held.position)"
                : "\(bytes) bytes of WAL are known to be lost, and the real loss may be larger. "
                    + "The available WAL ends at \(held.position) (on \(held.member)), but the last "
                    + "known WAL position is \(known)"
        ]
        if !document.counts(held.position, of: held.member) {
            lines = [
                "the WAL of \(held.member) ends at \(held.position), outside the timeline history that "
                    + "\(me) has on record. The cluster continues from there. Any writes that this WAL lacks "
                    + "are lost, and their amount is not known"
            ]
        }
        lines += away.map { member in
            guard case .pending(let why)? = leadership?.promotion.answer(of: member)?.verdict,
                isReachable(member)
            else {
                return "\(member) is not reachable: \(lastHeard(of: member))"
            }
            return "\(member) may have more WAL, but has not found its end: \(why)"
        }
        if let last = document.primary?.member, away.contains(last) {
            let age =
                lastPrimaryBeaconAge.map { "in the last \(($0).milliseconds / 1000) s" }
                ?? "after the last known WAL position"
            lines.append(
                "\(last) may have accepted more writes \(age), unknown to \(me). Any such writes are "
                    + "lost, unless another member has received them"
            )
        }
        return lines
    }

    private func lastHeard(of member: MemberID) -> String {
        guard let heard = peers.report(of: member) else { return "no contact since this agent started" }
        let end = heard.report.position.map { ", at \($0)" } ?? ""
        return "last heard \((now - heard.at).milliseconds / 1000) s ago\(end)"
    }

    /// The age of the newest beacon, which is the status that a Raft leader sends with each heartbeat. Nil if
    /// no beacon was received, or if the newest beacon names no primary.
    private var lastPrimaryBeaconAge: Duration? {
        guard let beacon = peers.beacon, beacon.beacon.primary != nil else { return nil }
        return now - beacon.at
    }
}

extension ClusterDocument {
    /// The override that a failover may use when the safety rules would make it wait; nil if there is no
    /// unused override.
    public var pendingOverride: OperatorOverride? { overrides.last.flatMap { $0.isPending ? $0 : nil } }

    /// Returns this document with all overrides marked as used. This is done when the cluster has a primary
    /// again, so that the normal safety rules decide the next failover.
    func fulfillingOverride() -> ClusterDocument {
        guard pendingOverride != nil else { return self }
        var next = self
        for index in next.overrides.indices { next.overrides[index].isPending = false }
        return next
    }

    /// Whether the latest override names `member`, which allows the member to lead despite its tags. The
    /// permission lasts while the override is pending, and after that for as long as the member is the
    /// primary.
    public func isNamed(_ member: MemberID) -> Bool {
        guard let override = overrides.last, override.target == member else { return false }
        return override.isPending || primary?.member == member
    }
}

public import Consensus

/// Which operator accepted a possible loss of writes, and when. For display only.
public struct Consent: Hashable, Codable, Sendable {
    /// The account and the node, such as `root on pg2`.
    public var by: String
    /// Seconds since 1970 by the clock of the agent that was asked.
    public var at: Int64

    public init(by: String, at: Int64) {
        self.by = by
        self.at = at
    }
}

/// An operator's decision to go on though acknowledged writes may be lost (protocol: Overrides). The document
/// keeps each for ever.
public struct Override: Hashable, Codable, Sendable {
    public enum Kind: String, Hashable, Codable, Sendable {
        /// A member is promoted that the rules would not promote.
        case failover = "failover"
        /// A majority of the voters is given up.
        case quorum = "quorum"
    }

    public var kind: Kind
    /// The member to promote; nil for the freshest.
    public var target: MemberID?
    public var by: String
    /// Seconds since 1970.
    public var at: Int64
    public var term: Term
    /// What was known to be missing when the operator decided.
    public var loss: [String]
    /// True until there is a primary again.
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

    init(_ kind: Kind, target: MemberID?, _ consent: Consent, term: Term, loss: [String]) {
        self.kind = kind
        self.target = target
        (by, at) = (consent.by, consent.at)
        self.term = term
        self.loss = loss
    }
}

/// `matriarch failover --force`: skips the checks of synchronous standbys and of lag, and nothing else.
extension Node {
    mutating func judgeForcedFailover(
        to wanted: MemberID?, _ consent: Consent?, _ document: ClusterDocument
    ) -> CommandAnswer {
        if let answer = refusalToForce(document) { return answer }
        let override = Override(
            .failover, target: wanted, consent ?? Consent(by: "", at: 0), term: raft.term, loss: [])
        let target: MemberID
        switch choose(with: override) {
        case .wait(let reason): return .refused(barredText(wanted, reason))
        case .promote(let member): target = member
        case .pull: target = me
        }
        let loss = knownLoss(document)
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
        drive(.propose(next))
        return CommandAnswer(verdict: .accepted, lines: lines, target: target)
    }

    private func refusalToForce(_ document: ClusterDocument) -> CommandAnswer? {
        if holdsPrimacy, let hang {
            // A hung primary can't switch over cleanly, and must be killed first.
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
        guard holdsBack(chooseFreshest()) else {
            return .tryAgain("an automatic failover is under way")
        }
        return nil
    }

    /// The refusal when even the override finds no member to promote. It suggests a member to name, if any.
    private func barredText(_ wanted: MemberID?, _ reason: String) -> String {
        guard let document, let promotion = leadership?.promotion else { return reason }
        let here = frozenPositions(document, promotion).map(\.0)
        if let wanted, !here.contains(wanted) { return "\(wanted) is not reachable, or holds no valid data" }
        let barred = here.filter { document.member($0)?.neverLeads == true && document.voters.contains($0) }
        guard wanted == nil, let first = barred.first else { return reason }
        return
            "no remaining member may be promoted. \(first) is excluded only by its tags: to promote "
            + "it anyway, add "
            + "`--to \(first)`"
    }

    /// What the frozen members are known to lack, in bytes and seconds.
    private func knownLoss(_ document: ClusterDocument) -> [String] {
        guard let promotion = leadership?.promotion else { return [] }
        let here = frozenPositions(document, promotion)
        guard let best = document.freshest(of: here) else { return [] }
        let known = furthestKnown(best.position, document, promotion)
        let away = document.members.map(\.id).filter { member in
            document.member(member)?.kind == .data && !here.contains { $0.0 == member }
        }
        // WAL that this leader has asked for in vain is lost like that of a member which is away.
        let held = document.freshest(of: here.filter { !promotion.pulled.contains($0.0) }) ?? best
        let unfetched = here.filter { document.isFresher($0.1, than: held.position) }
        return lossText(held: held, known: known, away: away, document)
            + unfetched.map { "\($0.0) has WAL up to \($0.1), which \(me) could not fetch" }
    }

    /// The lines that show the operator the loss beforehand. The override keeps them.
    func lossText(
        held: (member: MemberID, position: Position), known: Position, away: [MemberID],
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
        lines += away.map { "\($0) is not reachable: \(lastHeard(of: $0))" }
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
        guard let heard = report(of: member) else { return "no contact since this agent started" }
        let end = heard.report.position.map { ", at \($0)" } ?? ""
        return "last heard \((now - heard.at).milliseconds / 1000) s ago\(end)"
    }

    /// The age of the leader's newest beacon, if that names a primary.
    private var lastPrimaryBeaconAge: Duration? {
        guard let beacon = peers.beacon, beacon.beacon.primary != nil else { return nil }
        return now - beacon.at
    }
}

extension ClusterDocument {
    /// The override that a failover may use where the rules would wait.
    public var pendingOverride: Override? { overrides.last.flatMap { $0.isPending ? $0 : nil } }

    /// Marks all overrides as used once there is a primary again, so that the rules decide the next failover.
    func fulfillingOverride() -> ClusterDocument {
        guard pendingOverride != nil else { return self }
        var next = self
        for index in next.overrides.indices { next.overrides[index].isPending = false }
        return next
    }

    /// Whether the last override lets the member lead whatever its tags say. That ends when the member has
    /// been primary and is no longer.
    public func isNamed(_ member: MemberID) -> Bool {
        guard let override = overrides.last, override.target == member else { return false }
        return override.isPending || primary?.member == member
    }
}

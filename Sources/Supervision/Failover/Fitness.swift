import Consensus

// Whether this member may lead or be promoted, and how soon it stands for election.

/// How well and how soon a member would serve as primary. It counts for more than WAL that can be fetched.
struct Merit: Comparable {
    let grade: Readiness.Grade
    /// See `Node.replayRank`.
    let replayRank: Int

    static let best = Merit(grade: .ready, replayRank: 0)

    static func < (left: Merit, right: Merit) -> Bool {
        left.grade == right.grade ? left.replayRank > right.replayRank : left.grade < right.grade
    }
}

extension DataState {
    /// Why a member with such data may not lead.
    var unfitness: Reason { Reason(.temporary, "it \(condition)") }
}

extension Node {
    func merit(of member: MemberID) -> Merit {
        let limit: Readiness.Grade = areCollationsUnchecked(on: member) ? .unchecked : .ready
        return Merit(grade: min(grade(of: member), limit), replayRank: replayRank(of: member))
    }

    /// Why this member may not lead now; nil when it may.
    ///
    /// The primary region is read from the accepted document, as the voters are. When a region move is on
    /// many disks and no member knows whether it is committed, some member must still be able to lead.
    var unfit: Reason? {
        if let mine = electoralDocument?.member(me), let region = raft.hard.accepted?.document.primaryRegion,
            mine.region != region
        {
            return "not in the primary region \(region)"
        }
        return unfitAnywhere
    }

    /// Like `unfit`, but ignores the region.
    private var unfitAnywhere: Reason? {
        guard let document = electoralDocument else { return Reason(.temporary, "no cluster yet") }
        guard let record = document.member(me), record.instance == instance else {
            return Reason(.temporary, "not a member")
        }
        if record.kind == .witness { return "it is a \(record.kindName)" }
        // Neither a tag nor a changed address bars the only voter, as no other member could be elected.
        let isOnlyVoter = raft.hard.accepted?.document.voters.all == [me]
        if record.neverLeads, !isOnlyVoter, !document.isNamed(me) { return "tagged nofailover or priority=0" }
        if record.peerAddress != settings.member.peerAddress, !isOnlyVoter, !relocation.isAgreed(by: me) {
            let isPort = record.address == settings.member.address
            let places = [record, settings.member].map { isPort ? "port \($0.peerPort)" : $0.address }
            let text =
                "the cluster knows it at \(places[0]), but it is now at \(places[1]). "
                + "The cluster has not recorded the new address yet"
            return Reason(.temporary, text)
        }
        if rollback.isRolledBack {
            return "its agent's state file was restored to an older state, as from a VM snapshot"
        }
        if duplicates.original != nil {
            return "its machine is a duplicate of a member, such as a cloned VM"
        }
        if fence.report == nil {
            return Reason(
                .temporary,
                "the guard does not answer (matriarch-guard, which supervises "
                    + "Postgres)")
        }
        if let unusable = postgres.report?.unusable { return "\(unusable)" }
        if postgres.report?.isTorn == true, !mustInstall, !mayCloneAsLeader {
            return Reason(.temporary, "a rewind of its data was interrupted")
        }
        if isStopping { return "it is being stopped" }
        if let healthUnfit { return "\(healthUnfit)" }
        // A member that leads already needs its state file only for changes.
        if let unwrittenReason, !isLeader { return "\(unwrittenReason)" }
        if let failedPromotion { return "\(failedPromotion)" }
        if document.systemIdentifier == nil { return nil }
        if mayCloneAsLeader { return nil }
        if store.data.state != .valid { return store.data.state.unfitness }
        if store.data.isStray == true { return "it was promoted or started by hand" }
        if let foreign = foreignSystem { return "\(foreign)" }
        // The reserve may lead, so that a rollback finds a leader when no member of the new version can.
        if holdsOtherSystem { return isReserve ? nil : upgradeRefusal.map { "\($0)" } }
        // The leader of a standby cluster is rewound to the source.
        if holdsLostBranch, !document.followsSource {
            return "its WAL has diverged: an earlier `matriarch quorum force` abandoned its timeline"
        }
        return nil
    }

    /// The leader of a standby cluster can clone the source, but one that has the data goes first.
    private var mayCloneAsLeader: Bool {
        electoralDocument?.followsSource == true && (store.data.state != .valid || holdsOtherSystem)
            && foreignSystem == nil && nextHead == nil
    }

    /// The document that says which members may stand for election. A new generation's document counts before
    /// it is committed, because only a leader elected under it can commit it.
    private var electoralDocument: ClusterDocument? {
        raft.isGenerationCommitted ? document : raft.hard.accepted?.document
    }

    /// Why this member should not be handed the primary role now, region aside. The boot wait counts here,
    /// but does not bar a member from resuming its own role.
    var unfitToTakeOver: Reason? {
        if let unfitAnywhere { return unfitAnywhere }
        if let upgradeRefusal { return "\(upgradeRefusal)" }
        if postgres.state == .standby, let why = postgresRefusal {
            return Reason(isKeptBehind ? .keptBehind : .other, why)
        }
        guard raft.isBootWaiting else { return nil }
        return Reason(
            .bootWait, "it has just started, and must wait until any earlier lease has expired")
    }

    /// How many voters are known to be readier, or else fresher. Voters at the same position are ordered by
    /// priority and name.
    var electionRank: Int {
        guard let document, document.systemIdentifier != nil else {
            return document?.voters.all.firstIndex(of: me) ?? 0
        }
        guard let mine = postgres.report?.position ?? postgres.report?.settled, !holdsOtherSystem else {
            return document.voters.all.count
        }
        return peers.reports.count { heard in
            guard heard.member != me, document.voters.contains(heard.member),
                heard.report.dataState == .valid,
                heard.report.unfit == nil, heard.member != document.primary?.member,
                let theirs = heard.report.position
            else { return false }
            let grade = Readiness.Grade(heard.report.notReady)
            if grade != readiness.grade { return grade > readiness.grade }
            if theirs == mine { return document.isBefore(heard.member, me) }
            return document.isFresher(theirs, than: mine)
        }
    }

    /// Why this member could not be promoted as it stands.
    var unpromotable: String? {
        if let member = document?.member(me) {
            if member.kind == .witness { return "it is a \(member.kindName)" }
            if member.neverLeads, !isAlone, document?.isNamed(me) != true { return "tagged nofailover" }
            if member.region != document?.primaryRegion { return "not in the primary region" }
        }
        if let failedPromotion { return failedPromotion }
        if isStopping { return "it is being stopped" }
        if let upgradeRefusal { return upgradeRefusal }
        return postgresRefusal ?? postgres.report?.unusable ?? healthUnfit ?? startFailure
    }

    /// Why this member stands back after a failed promotion; nil when it does not.
    var failedPromotion: String? {
        guard failover.unfitUntil > now else { return nil }
        return "its promotion failed a moment ago"
            + (jobs.failure(of: .promote).map(\.reason).map { ": \($0)" } ?? "")
    }

    /// Whether `postgresRefusal` is an operator's pause or delay.
    var isKeptBehind: Bool { postgres.report?.isKeptBehind == true && sourceRefusal == nil }

    /// Why a Postgres that runs well must not be promoted: its settings, replay that is paused or delayed on
    /// purpose, its version, the watchdog, or `standby_source`.
    var postgresRefusal: String? {
        if let why = sourceRefusal ?? postgres.report?.unpromotable { return why }
        if let least = settings.leastLease, let lease = document?.lease, lease < least {
            return "its watchdog_device needs a lease_duration of at least \(least.wholeSeconds)s"
        }
        return document?.durability.isQuorum == true ? settings.unfitForQuorum : nil
    }
}

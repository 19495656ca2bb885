import Consensus

/// A rank for how well and how soon a member would serve as primary. A failover prefers a member of higher
/// merit to a member with more WAL, if the missing WAL can be fetched.
struct CandidateRank: Comparable {
    /// The result of the member's readiness checks. It is compared first.
    let grade: ReadinessState.ReadinessGrade
    /// A measure of how long the member needs to replay its WAL: 0 if it could accept writes soon, and higher
    /// for longer times. See `Node.replayRank`.
    let replayRank: Int

    static let best = CandidateRank(grade: .ready, replayRank: 0)

    static func < (left: CandidateRank, right: CandidateRank) -> Bool {
        left.grade == right.grade ? left.replayRank > right.replayRank : left.grade < right.grade
    }
}

extension DataState {
    /// The reason why a member whose data is in this state may not be the Raft leader.
    var unfitness: CodedReason { CodedReason(.temporary, "it \(condition)") }
}

/// Decides whether this member may be the Raft leader or be promoted, and how soon it stands for election.
/// Only the Raft leader's Postgres can be the primary, so a member that is unfit to be primary does not
/// campaign.
extension Node {
    /// The reason why this member may not be the Raft leader now; nil when it may.
    ///
    /// Like the voters, the primary region is read from the newest accepted cluster document, which may not
    /// be committed. Otherwise no member might be able to lead when a change of the primary region is stored
    /// on many disks, but no member knows whether the change is committed.
    var unfit: CodedReason? {
        if let mine = electoralDocument?.member(me), let region = raft.hard.accepted?.document.primaryRegion,
            mine.region != region
        {
            return "not in the primary region \(region)"
        }
        return unfitAnywhere
    }

    /// The reason why this member may not be the Raft leader, whichever region it is in; nil when there is
    /// none.
    private var unfitAnywhere: CodedReason? {
        guard let document = electoralDocument else { return CodedReason(.temporary, "no cluster yet") }
        guard let record = document.member(me), record.instance == instance else {
            return CodedReason(.temporary, "not a member")
        }
        if record.kind == .witness { return "it is a \(record.kindName)" }
        // The only voter may lead despite its tags or a changed address, because no other member could be
        // elected.
        let isOnlyVoter = raft.hard.accepted?.document.voters.all == [me]
        if record.neverLeads, !isOnlyVoter, !document.isNamed(me) { return "tagged nofailover or priority=0" }
        if record.peerAddress != settings.member.peerAddress, !isOnlyVoter, !relocation.isAgreed(by: me) {
            let isPort = record.address == settings.member.address
            let places = [record, settings.member].map { isPort ? "port \($0.peerPort)" : $0.address }
            let text =
                "the cluster knows it at \(places[0]), but it is now at \(places[1]). "
                + "The cluster has not recorded the new address yet"
            return CodedReason(.temporary, text)
        }
        if rollback.isRolledBack {
            return "its agent's state file was restored to an older state, as from a VM snapshot"
        }
        if duplicates.original != nil {
            return "its machine is a duplicate of a member, such as a cloned VM"
        }
        if fence.report == nil {
            return CodedReason(
                .temporary,
                "the guard does not answer (matriarch-guard, which supervises "
                    + "Postgres)")
        }
        if let unusable = postgres.report?.unusable { return "\(unusable)" }
        if postgres.report?.isTorn == true, !mayLead(despite: .interruptedRewind) {
            return CodedReason(.temporary, "a rewind of its data was interrupted")
        }
        if isStopping { return "it is being stopped" }
        if let healthUnfit { return "\(healthUnfit)" }
        // A state file that can't be written does not disqualify the current leader, which needs the file
        // only to change the cluster document.
        if let unwrittenReason = store.stateWriteFailureReason, !isLeader { return "\(unwrittenReason)" }
        if let failedPromotion { return "\(failedPromotion)" }
        if document.systemIdentifier == nil { return nil }
        if mayLead(despite: .unusableData) { return nil }
        if store.data.state != .valid { return store.data.state.unfitness }
        if store.data.isStray == true { return "it was promoted or started by hand" }
        if let foreign = foreignSystem { return "\(foreign)" }
        if isDataSetAside { return mayLead(despite: .setAside) ? nil : dataRefusal.map { "\($0)" } }
        if holdsLostBranch, !mayLead(despite: .divergedWAL) {
            return "its WAL has diverged: an earlier `matriarch quorum force` abandoned its timeline"
        }
        return nil
    }

    /// The cluster document that determines which members may stand for election. Normally that is the
    /// committed document. After `matriarch quorum force`, the forced document counts before it is committed,
    /// because only a leader elected under that document can commit it.
    var electoralDocument: ClusterDocument? {
        raft.isGenerationCommitted ? document : raft.hard.accepted?.document
    }

    /// The reason why the primary role should not be handed to this member now, ignoring its region; nil when
    /// there is none.
    ///
    /// Unlike `unfit`, this includes the boot wait, in which a rebooted member waits for any earlier lease to
    /// expire. The boot wait does not prevent a member from resuming its own role as primary.
    var unfitToTakeOver: CodedReason? {
        if let unfitAnywhere { return unfitAnywhere }
        if document?.isReset(postgres.report) == true { return "\(ClusterDocument.resetText)" }
        if let dataRefusal { return "\(dataRefusal)" }
        if postgres.state == .standby, let why = postgresRefusal {
            return CodedReason(isKeptBehind ? .keptBehind : .other, why)
        }
        guard raft.isBootWaiting else { return nil }
        return CodedReason(
            .bootWait, "it has just started, and must wait until any earlier lease has expired")
    }

    /// This member's place in the order in which voters campaign, where 0 campaigns first. It is the number
    /// of other voters that are known to have a better readiness grade, or the same grade and more WAL.
    /// Voters with the same WAL position are ordered by priority and then by name.
    var electionRank: Int {
        guard let document, document.systemIdentifier != nil else {
            return document?.voters.all.firstIndex(of: me) ?? 0
        }
        guard let mine = postgres.report?.position ?? postgres.report?.finalWALPosition, !isDataSetAside
        else {
            return document.voters.all.count
        }
        return peers.reports.count { heard in
            guard heard.member != me, document.voters.contains(heard.member),
                heard.report.dataState == .valid,
                heard.report.unfit == nil, heard.member != document.primary?.member,
                let theirs = heard.report.position
            else { return false }
            let grade = ReadinessState.ReadinessGrade(heard.report.notReady)
            if grade != readiness.grade { return grade > readiness.grade }
            if theirs == mine { return document.isBefore(heard.member, me) }
            return document.isFresher(theirs, than: mine)
        }
    }

    /// The reason why this member could not be promoted in its current state; nil when it could.
    var unpromotable: String? {
        if let member = document?.member(me) {
            if member.kind == .witness { return "it is a \(member.kindName)" }
            if member.neverLeads, !isAlone, document?.isNamed(me) != true { return "tagged nofailover" }
            if member.region != document?.primaryRegion { return "not in the primary region" }
        }
        if let failedPromotion { return failedPromotion }
        if isStopping { return "it is being stopped" }
        if let dataRefusal { return dataRefusal }
        return postgresRefusal ?? postgres.report?.unusable ?? healthUnfit ?? startFailure
    }

    /// The reason to report while this member is excluded from promotion because its last promotion failed
    /// recently; nil at other times.
    var failedPromotion: String? {
        guard failover.unfitUntil > now else { return nil }
        return "its promotion failed a moment ago"
            + (jobs.failure(of: .promote).map(\.reason).map { ": \($0)" } ?? "")
    }

    /// Whether the cause of `postgresRefusal` is that an operator has paused or delayed WAL replay on
    /// purpose.
    var isKeptBehind: Bool { postgres.report?.isKeptBehind == true && promotionBan == nil }

    /// The reason why the local Postgres must not be promoted even though it is healthy; nil when there is
    /// none. The cause can be its settings, deliberately paused or delayed replay, its version, the watchdog,
    /// or `standby_source`.
    var postgresRefusal: String? {
        if let why = promotionBan ?? postgres.report?.unpromotable { return why }
        if let least = settings.leastLease, let lease = document?.lease, lease < least {
            return "its watchdog_device needs a lease_duration of at least \(least.wholeSeconds)s"
        }
        return document?.durability.isQuorum == true ? settings.unfitForQuorum : nil
    }

    /// The reason why the health probes rule out this member as a new primary, or nil if they do not.
    private var healthUnfit: String? {
        // A cluster's only voter is never ruled out. No other member could take over, and this member must be
        // ready to run the primary as soon as its disk recovers.
        if isAlone { return nil }
        // A blocked log counts before it counts as a hang, because a promotion would block too.
        return unkillable ?? hang ?? startObstacle
            ?? (health.isLogBlocked ? "Postgres can't write to its log" : nil)
    }
}

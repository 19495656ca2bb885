import Consensus

/// Determines whether this member is the primary, and whether its Postgres may accept writes, keep running in
/// a new Raft term (*resume*), or start again without a promotion (*reopen*).
///
/// A primary's *epoch* is the Raft term in which it was permitted to write. The guard, which supervises
/// Postgres, is *armed* for one epoch, and stops the primary at a deadline unless the lease is renewed.
extension Node {
    /// Whether the committed cluster document names this member as the primary.
    var isPrimaryOnRecord: Bool { view.isPrimaryMine }

    /// Whether the promotion that created the primary's timeline is committed as successful.
    var hasOpenLineage: Bool { view.hasOpenLineage }

    /// Whether this member is the Raft leader, and the cluster document names it as the primary for the
    /// current term, with no promotion unfinished. Postgres need not be running.
    var isCurrentPrimary: Bool {
        isLeader && isPrimaryOnRecord && hasOpenLineage && view.primary?.epoch == raft.term
    }

    /// Whether the local Postgres runs as the cluster's current primary and may write. The guard must be
    /// armed for the current term, and its deadline must not have passed.
    var writesAsPrimary: Bool {
        isCurrentPrimary && fence.isPostgresAlive && fence.armedEpoch == raft.term
            && postgres.state == .primary
            && (fence.report.map { now < $0.deadline } ?? false)
    }

    /// Whether Postgres still runs as the primary of an earlier term, so that this newly elected leader can
    /// keep it in that role without interruption.
    var canResume: Bool { mayResume && postgres.state == .primary }

    /// Whether the guard's report shows that Postgres may still be running as the primary of an earlier term.
    /// Unlike `canResume`, this does not require an answer from Postgres. That answer is worth waiting for
    /// until the guard's deadline.
    var mayResume: Bool {
        guard isLeader, isPrimaryOnRecord, hasOpenLineage, let primary = view.primary,
            primary.epoch < raft.term, let guardReport = fence.report, let epoch = guardReport.epoch
        else { return false }
        return guardReport.isPostgresAlive && epoch >= primary.epoch && now < guardReport.deadline
            && fence.overthrownTerm < epoch
    }

    /// Whether this Raft leader can start its Postgres as the primary again without a promotion. The member
    /// must have been the last primary, its Postgres must be stopped for certain, and it must have the newest
    /// WAL.
    var canReopen: Bool {
        guard isLeader, isPrimaryOnRecord, hasOpenLineage, let primary = view.primary,
            primary.epoch < raft.term, store.data.state == .valid, postgres.state == .stopped,
            postgres.report?.unusable == nil, postgres.report?.isTorn != true, !isDataSetAside
        else { return false }
        guard let position = postgres.report?.finalWALPosition ?? postgres.report?.position else {
            return false
        }
        return position.timeline == primary.timeline && unpromotable == nil && isSureOfItsWAL
    }

    /// Whether the last primary's data directory is known to hold all WAL that was ever written to it.
    ///
    /// An agent that saw this Postgres run as the primary can be sure. An agent that found Postgres stopped
    /// can't: the directory may have been restored from an older copy, while a member with more WAL is
    /// unreachable. Starting as primary would then write different WAL at the same LSNs of the same timeline.
    /// That risk does not exist if no other member holds data.
    private var isSureOfItsWAL: Bool {
        guard let document, !needsNewTimeline else { return false }
        return postgres.wasPrimary || !document.hasData(besides: me)
    }

    /// Whether the local WAL was reset or is damaged. A primary that started on it would write other WAL at
    /// LSNs that the standbys already have.
    var needsNewTimeline: Bool { postgres.hasDamagedWAL || document?.isReset(postgres.report) == true }

    /// Returns the configuration that the local Postgres should have as a primary or as a standby. It is
    /// derived from the committed cluster document and the state of the local disk.
    func managedConfiguration(asPrimary: Bool) -> ManagedConfiguration? {
        var configuration = asPrimary ? view.asPrimary : view.asStandby
        configuration?.savesSpace = space.isSaving
        if !asPrimary { configuration?.replayDelay = replayDelayToApply }
        // A standby that still connects to this member would overwrite its own WAL with the reset WAL.
        if !asPrimary, document?.isReset(postgres.report) == true { configuration?.memberAddresses = [] }
        return configuration
    }

    /// Whether clients may connect to the local primary. Its roles, replication slots and pg_hba.conf are in
    /// force for this term, and it is not closed for a switchover, an upgrade, a restart or a demotion.
    var isOpen: Bool {
        writesAsPrimary && leadership?.primary.openedAt != nil && !switchover.isClosed && mayAdmitClients
    }

    /// Whether Postgres was found running, and open to clients, as the primary of an earlier term. Postgres
    /// keeps accepting writes until the guard's deadline, while the agent tries to resume the primary role in
    /// a new term.
    var writesUnderPreviousEpoch: Bool {
        guard let guardReport = fence.report, let epoch = guardReport.epoch, isPrimaryOnRecord,
            hasOpenLineage,
            !isOverthrown, mayAdmitClients, !isDataSetAside,
            let lineage = view.lineage, !switchover.isRunning, leadership?.primary.diedAt == nil, wasOpened
        else { return false }
        let mayRun = postgres.report == nil || postgres.state == .primary
        let isOlder = epoch < raft.term || !isLeader || leadership?.primary.isResumed == true
        return guardReport.isPostgresAlive && now < guardReport.deadline && mayRun && isOlder
            && epoch >= lineage.epoch
    }

    /// Whether this agent, or an earlier run of it, has let clients connect to the primary on the current
    /// timeline.
    var wasOpened: Bool {
        guard case .primary(let opened) = store.data.intent else { return false }
        return opened >= view.lineage?.epoch ?? .max
    }

    /// Whether the primary's replication slots, roles and settings have been set from the cluster document.
    /// This is also true on the leader of a standby cluster. Clients may still have to wait for synchronous
    /// standbys, which may become available only through a change of membership.
    var isConfigured: Bool {
        leadsWithoutPrimary
            || writesAsPrimary && (postgres.applied?.isPrimary == true || leadership?.primary.openedAt != nil)
    }

    /// Whether this member is responsible for changing the members, the voters and the rest of the cluster
    /// document. That is the job of the running primary, or of the leader of a standby cluster.
    var maintainsCluster: Bool { writesAsPrimary || leadsWithoutPrimary }

    /// The reachable members that may not know yet that the local Postgres has died. Their proxies keep
    /// routing new clients to this node for one lease after the last heartbeat that they received. After a
    /// restart those clients could read commits that no standby has.
    ///
    /// The list is empty with asynchronous replication, which does not promise that data survives a failover
    /// once it was read.
    var unwarnedProxies: [MemberID] {
        guard let leadership, let died = leadership.primary.diedAt,
            let round = leadership.primary.closingRound,
            let document, document.durability.isQuorum, now - died < max(raft.timings.lease, document.lease)
        else { return [] }
        return document.members.map(\.id).filter { member in
            member != me && isReachable(member) && !raft.hasHeard(member, round)
        }
    }

    /// Returns the cluster document in which the last primary continues in the current term, without a
    /// promotion.
    func documentWithEpoch() -> ClusterDocument {
        guard var document = document?.fulfillingOverride() else {
            fatalError(
                "internal error: there is no cluster configuration in which to record the primary's term")
        }
        if document.namingInForce != nil { document.timelineNaming?.epoch = raft.term }
        document.primary?.epoch = raft.term
        document.switchover = document.unfinishedMove(under: me)
        return document
    }

    /// Whether the data directory is in a state in which the agent may start Postgres as a standby.
    var hasUsableData: Bool {
        guard store.data.state == .valid || store.data.state == .joining, postgres.report?.unusable == nil,
            postgres.report?.isTorn != true, !isDataSetAside
        else { return false }
        return !waitsToReopen
    }

    /// Whether this member was the last primary and may be about to start as the primary again, without a
    /// promotion. While that is possible, the agent does not start Postgres as a standby.
    private var waitsToReopen: Bool {
        guard isPrimaryOnRecord, hasOpenLineage, let primary = view.primary,
            store.data.frozenTerm <= primary.epoch, isSureOfItsWAL, unfit == nil
        else { return false }
        if raft.leader == me { return canReopen || !raft.canPropose }
        if isPaused { return true }
        return raft.leader == nil && now - max(raft.lastHeard, startedAt) < raft.timings.promise * 3
    }
}

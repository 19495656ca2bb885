import Consensus

/// Whether this member is the primary, and whether it may write, resume or reopen.
extension Node {
    var isPrimaryOnRecord: Bool { view.isPrimaryMine }

    var hasOpenLineage: Bool { view.hasOpenLineage }

    /// This leader is the primary on record in its own term, with its lineage open.
    var holdsPrimacy: Bool {
        isLeader && isPrimaryOnRecord && hasOpenLineage && view.primary?.epoch == raft.term
    }

    /// The local Postgres may write: it runs as the open primary, and the guard is armed for this term.
    var writesAsPrimary: Bool {
        holdsPrimacy && isAlive && armedEpoch == raft.term && postgres.state == .primary
            && (fence.report.map { now < $0.deadline } ?? false)
    }

    /// Postgres still runs as the open primary of an earlier term, so it can keep the role without a break.
    var canResume: Bool { mayResume && postgres.state == .primary }

    /// Like `canResume`, but Postgres need not have answered yet. Its answer is worth waiting for until the
    /// guard's deadline.
    var mayResume: Bool {
        guard isLeader, isPrimaryOnRecord, hasOpenLineage, let primary = view.primary,
            primary.epoch < raft.term, let guardReport = fence.report, let epoch = guardReport.epoch
        else { return false }
        return guardReport.isPostgresAlive && epoch >= primary.epoch && now < guardReport.deadline
            && fence.overthrownTerm < epoch
    }

    /// This member was the last primary, is stopped for certain and has the newest WAL, so it can start
    /// again.
    var canReopen: Bool {
        guard isLeader, isPrimaryOnRecord, hasOpenLineage, let primary = view.primary,
            primary.epoch < raft.term, store.data.state == .valid, postgres.state == .stopped,
            postgres.report?.unusable == nil, postgres.report?.isTorn != true, !holdsOtherSystem
        else { return false }
        guard let position = postgres.report?.settled ?? postgres.report?.position else { return false }
        return position.timeline == primary.timeline && unpromotable == nil && isSureOfItsWAL
    }

    /// Whether the last primary's data directory is known to hold all that was ever written to it.
    ///
    /// An agent that saw this Postgres write knows. An agent that found it stopped may be looking at a
    /// restored older directory, while a member with more WAL is unreachable. Starting would then write
    /// different WAL at the same LSNs of one timeline. That cannot happen if no other member holds data.
    var isSureOfItsWAL: Bool {
        postgres.wasPrimary || document?.members.contains { $0.id != me && $0.kind == .data } == false
    }

    /// What Postgres should be configured with, by the committed document and the local disk.
    func managedConfiguration(asPrimary: Bool) -> ManagedConfiguration? {
        var configuration = asPrimary ? view.asPrimary : view.asStandby
        configuration?.savesSpace = space.isSaving
        if !asPrimary { configuration?.replayDelay = isLastResort ? .zero : replayDelay }
        return configuration
    }

    /// Clients may connect: roles, slots and pg_hba are in force in this term.
    var isOpen: Bool {
        writesAsPrimary && leadership?.primary.openedAt != nil && !switchover.isClosed && !isHeldForUpgrade
            && !isClosedForRestart && !view.isDemoting
    }

    /// Postgres was found running as the open primary of an earlier epoch. It keeps writing until the guard's
    /// deadline while the agent resumes.
    var writesSinceBefore: Bool {
        guard let guardReport = fence.report, let epoch = guardReport.epoch, isPrimaryOnRecord,
            hasOpenLineage,
            !isOverthrown, !isHeldForUpgrade, !holdsOtherSystem, !isClosedForRestart, !view.isDemoting,
            let lineage = view.lineage, !switchover.isRunning, leadership?.primary.diedAt == nil, wasOpened
        else { return false }
        let mayRun = postgres.report == nil || postgres.state == .primary
        let isOlder = epoch < raft.term || !isLeader || leadership?.primary.isResumed == true
        return guardReport.isPostgresAlive && now < guardReport.deadline && mayRun && isOlder
            && epoch >= lineage.epoch
    }

    /// This agent or a previous one has let clients in on the current timeline.
    var wasOpened: Bool {
        guard case .primary(let opened) = store.data.intent else { return false }
        return opened >= view.lineage?.epoch ?? .max
    }

    /// The primary's slots, roles and settings follow the document. Clients may still have to wait for
    /// synchronous standbys that only a membership change can bring.
    var isConfigured: Bool {
        headsStandbyCluster
            || writesAsPrimary && (postgres.applied?.isPrimary == true || leadership?.primary.openedAt != nil)
    }

    /// This member changes the members, the voters and the rest of the document.
    var maintainsCluster: Bool { writesAsPrimary || headsStandbyCluster }

    /// Nodes that may not know yet that the local Postgres died. They route new clients to it for one lease
    /// after the last beacon. Empty outside the quorum modes, which alone promise that what was read
    /// survives.
    var unwarnedProxies: [MemberID] {
        guard let leadership, let died = leadership.primary.diedAt,
            let round = leadership.primary.closingRound,
            let document, document.durability.isQuorum, now - died < max(raft.timings.lease, document.lease)
        else { return [] }
        return document.members.map(\.id).filter { member in
            member != me && isReachable(member) && !raft.hasHeard(member, round)
        }
    }

    func documentWithEpoch() -> ClusterDocument {
        guard var document = document?.fulfillingOverride() else {
            fatalError(
                "internal error: there is no cluster configuration in which to record the primary's term")
        }
        document.primary?.epoch = raft.term
        document.switchover = document.unfinishedMove(under: me)
        return document
    }
}

import Consensus

// The code in `Core` elects, fences and promotes without knowing the optional features: major upgrades,
// standby clusters, backups, migration, relays, cascades and zones, logical slots, and TLS. Where a feature
// can change one of its decisions, the core asks a question, and this file answers it from the features.
//
// A new feature extends one of these answers. Each answer says what it is when no feature is in use, which is
// all that a reader of the core needs to know.

// MARK: May a primary run?

extension Node {
    /// Whether the local primary may let clients in. Normally true.
    var mayAdmitClients: Bool { !view.isHeldForUpgrade && !isClosedForRestart && !isPrimaryRetired }

    /// What a primary that is otherwise ready must wait for before it first lets clients in. Normally nil.
    var reasonToDelayOpening: String? { followers.awaited(in: view, at: now) }

    /// Whether the Raft leader may start a failover, which makes a new primary. Normally true.
    ///
    /// A demotion counts as soon as it is proposed, because a later leader may still commit it.
    var mayMakePrimary: Bool {
        !view.isReleased && !view.isHeldForUpgrade && !mustUndo && !mustInstall && !view.refusesWrites
            && raft.hard.accepted?.document.demotion == nil
    }

    /// Whether the cluster has given up having a primary, so that the present one must not be opened,
    /// restarted or replaced. Normally false.
    var isPrimaryRetired: Bool { view.isDemoting || followers.successor(in: view) != nil }

    /// The reason why a suspended primary must not continue. Normally nil.
    var reasonToKeepPrimaryDown: String? {
        if view.isDemoting { return "the cluster was demoted to a standby cluster" }
        if isPrimaryRetired || followers.isAfterOutage(in: view, lease: raft.timings.lease, at: now) {
            return "a standby cluster may have taken over"
        }
        return view.isHeldForUpgrade || holdsOtherSystem ? "an upgrade is under way" : nil
    }

    /// The reason why no member may be promoted, although its Postgres is fit for it. Normally nil.
    var promotionBan: String? { sourceRefusal }
}

// MARK: May the local data be used?

/// Something about the local data directory that normally keeps a member from being the Raft leader.
enum DataFlaw {
    case interruptedRewind
    /// The data is missing, incomplete or not yet validated.
    case unusableData
    /// See `Node.isDataSetAside`.
    case setAside
    case divergedWAL
}

extension Node {
    /// Whether the local data is intact, but belongs to another database system than the one that the cluster
    /// runs now. Its WAL positions can't be compared with those of the other members. Normally false.
    var isDataSetAside: Bool { holdsOtherSystem }

    /// The reason why the local data can't be promoted, if it is set aside. Normally nil.
    var dataRefusal: String? { upgradeRefusal }

    /// What is replacing the local data directory, so that the end of its WAL is not known yet. Normally nil.
    var dataReplacement: String? {
        mustInstall || mustUndo ? "a major upgrade is changing its data directory" : nil
    }

    /// Returns whether this member may be the Raft leader although its data has the `flaw`. Normally false.
    func mayLead(despite flaw: DataFlaw) -> Bool {
        switch flaw {
        case .interruptedRewind: mustInstall || mayCloneAsLeader
        case .unusableData: mayCloneAsLeader
        // During a major upgrade, the reserve is the standby that keeps the old version's data. It may lead,
        // so that a rollback finds a leader when no member of the new version can be one.
        case .setAside: isReserve
        // The leader of a standby cluster is rewound to the source cluster.
        case .divergedWAL: electoralDocument?.followsSource == true
        }
    }

    /// Whether this member may lead a standby cluster although it has no usable data. Such a leader can clone
    /// the cluster's source, but is allowed only if no reachable voter with valid data could lead instead.
    private var mayCloneAsLeader: Bool {
        electoralDocument?.followsSource == true && (store.data.state != .valid || holdsOtherSystem)
            && foreignSystem == nil && nextStandbyClusterLeader == nil
    }
}

// MARK: Does WAL come from outside the cluster?

extension Node {
    /// Whether the cluster has no primary of its own, and replicates from an external server. Normally false.
    var hasExternalUpstream: Bool { view.followsSource }

    /// Whether this member is the leader of a cluster without a primary, and maintains the cluster document
    /// in the primary's place. Normally false.
    var leadsWithoutPrimary: Bool { isStandbyClusterLeader }

    /// What the leader last saw of the external server, in the form of a primary's heartbeat. Normally nil.
    var externalBeacon: PrimaryAnnouncement? { sourceBeacon }

    /// Returns where the WAL ends that the cluster received from an external server before it became
    /// independent. Normally nil.
    func externalWALEnd(_ document: ClusterDocument) -> WALPosition? { document.source?.end }

    /// Returns the reason not to promote a member whose WAL ends at `lsn`, if that is before
    /// `externalWALEnd`. Normally nil.
    func missingExternalWAL(beyond lsn: LSN, _ document: ClusterDocument) -> String? {
        document.lackOfSourceWAL(at: lsn)
    }

    /// Returns where the WAL ends in the earlier data to which the cluster has returned. Normally nil.
    func restoredWALEnd(_ document: ClusterDocument) -> WALPosition? {
        document.upgrade.flatMap { $0.phase == .rolledBack ? $0.stoppedAt : nil }
    }
}

// MARK: Which standbys should be synchronous?

extension Node {
    /// Returns whether `member` is meant to stream from another standby, so that it can't acknowledge
    /// commits. Normally false.
    func mustStreamIndirectly(_ member: Member, _ document: ClusterDocument) -> Bool {
        view.hasCascades && wantedCascade(of: member, document) != nil
    }

    /// Returns those of the suitable `members` that should form the synchronous set. Normally all of them.
    func narrowSyncCandidates(_ members: [MemberID], _ document: ClusterDocument) -> [MemberID] {
        spreadSyncMembers(members, document)
    }
}

// MARK: What do the features add to the core's messages and orders?

extension Node {
    func complete(_ answer: inout FreezeAnswer) { answer.system = reportedSystemIdentifier }

    func complete(_ plan: inout PromotionPlan) { plan.slots = slotsToInherit }

    /// Completes the connection to the standby from which a leader fetches WAL before its promotion. Only a
    /// primary updates the cluster document's list of certificates, so the standby's own report is newer.
    func complete(_ upstream: inout Upstream) {
        if let isOwn = showsOwnCertificate(upstream.member) { upstream.tls?.isOwnCertificate = isOwn }
    }
}

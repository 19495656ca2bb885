import Consensus

/// The facts that the phases of the rule table assume, in the order in which the table establishes them.
extension Assumption {
    static let guardHasReported = Assumption(
        "The guard has reported, so the agent knows whether Postgres is alive and may write.",
        ensuredBy: [.guardUnknown], holds: { $0.fence.report != nil })

    static let notExcluded = Assumption(
        "This machine is neither a duplicate of a member nor restored to an older state.",
        ensuredBy: [.duplicateMachine, .rolledBack], holds: { !$0.isExcluded })

    static let noDeposedPrimary = Assumption(
        "Postgres does not run under a term that another leader has ended, or in an abandoned promotion.",
        ensuredBy: [.overthrown, .promotionAbandoned],
        holds: { !$0.fence.isPostgresAlive || !$0.isOverthrown && !$0.isPromotionOrphaned })

    static let notSuspended = Assumption(
        "Postgres is not suspended after the expiry of its lease.",
        ensuredBy: [.suspended], holds: { $0.suspendedUntil == nil })

    static let noForegroundOrder = Assumption(
        "No start, stop, promotion, clone or other foreground operation is running on Postgres.",
        ensuredBy: [.orderRunning], holds: { $0.jobs.foreground == nil })

    static let dataRecordIsDurable = Assumption(
        "The record of the data's state is on disk, unless the agent is stopping and can't write it.",
        ensuredBy: [.recordOnItsWay],
        holds: { $0.store.ledger.isDataDurable || $0.isStopping && $0.store.isUnwritable })

    static let postgresIsInspected = Assumption(
        "The agent has inspected Postgres and its data directory.",
        ensuredBy: [.postgresUnknown], holds: { $0.postgres.report != nil })

    static let isMember = Assumption(
        "There is a committed cluster document, and it lists this node.",
        ensuredBy: [.noCluster, .notAMember], holds: { $0.document != nil && $0.isInCluster })

    static let dataIsNotBeingReplaced = Assumption(
        "No major upgrade has to install or restore the local data directory.",
        ensuredBy: [.undoUpgrade, .install], holds: { $0.dataReplacement == nil })

    static let setAsideDataIsStopped = Assumption(
        "Postgres does not run on data from the other side of a major upgrade.",
        ensuredBy: [.stopOtherSystem], holds: { !$0.isDataSetAside || !$0.fence.isPostgresAlive })

    static let notLeadingDemotion = Assumption(
        "While the cluster is being demoted, this member is neither its leader nor its last primary.",
        ensuredBy: [.awaitSource],
        holds: { !$0.view.isDemoting || !$0.isLeader && !$0.isPrimaryOnRecord })

    static let clusterHasDatabase = Assumption(
        "The cluster is bootstrapped: the document has a system identifier.",
        ensuredBy: [.foundWait], holds: { $0.document?.systemIdentifier != nil })

    static let dataIsNotForeign = Assumption(
        "The data directory does not hold an unrelated database.",
        ensuredBy: [.foreignData], holds: { $0.foreignSystem == nil })

    static let noUnarmedPrimary = Assumption(
        "Postgres does not run as a primary without the guard's permission.",
        ensuredBy: [.killUnarmed],
        holds: { $0.postgres.state != .primary || !$0.fence.isPostgresAlive || $0.fence.armedEpoch != nil })

    static let noUpgradeHoldsClients = Assumption(
        "No major upgrade is holding the clients.",
        ensuredBy: [.awaitUpgrade, .killUnarmed], holds: { !$0.view.isHeldForUpgrade })

    static let leaderMayPropose = Assumption(
        "A leader has no uncommitted change of the cluster document, unless it is running a failover.",
        ensuredBy: [.awaitCommit], holds: { !$0.isLeader || $0.raft.canPropose || $0.needsFreeze })

    static let primaryRuns = Assumption(
        "Outside a switchover, the current primary's guard is armed and its Postgres runs as a primary.",
        ensuredBy: [.awaitLease, .awaitPrimary],
        holds: {
            !$0.isCurrentPrimary || $0.switchover.isRunning
                || $0.fence.armedEpoch == $0.raft.term && $0.postgres.state == .primary
        })

    static let noSwitchoverStepIsDue = Assumption(
        "No switchover is under way on this member, or it has stopped Postgres already.",
        ensuredBy: [.switchoverStop, .switchoverStopped], holds: { $0.switchover.run?.isStopped != false })

    static let notPrimary = Assumption(
        "This member is not the primary of the current term.",
        ensuredBy: [.primary], holds: { !$0.isCurrentPrimary })

    static let followerIsNotFrozen = Assumption(
        "Unless this member is the leader, it is not frozen for a failover, so it may receive WAL.",
        ensuredBy: [.heldFrozen], holds: { $0.isLeader || !$0.isHeldFrozen })

    static let notLeadingFailover = Assumption(
        "This member is neither choosing a new primary nor being promoted.",
        ensuredBy: [.awaitPromotion, .awaitFreeze], holds: { !$0.isReservedHere && !$0.needsFreeze })

    static let holdsData = Assumption(
        "This member is not a witness.", ensuredBy: [.witness], holds: { !$0.view.isWitness })

    static let hasUpstreamOnRecord = Assumption(
        "The cluster's newest timeline is open, and this member is not its primary.",
        ensuredBy: [.awaitPrimaryElsewhere], holds: { $0.hasOpenLineage && !$0.isPrimaryOnRecord })

    static let dataIsComplete = Assumption(
        "A data directory exists, and no clone or rewind of it is pending or was interrupted.",
        ensuredBy: [.awaitClone, .tornRewind, .markCloning],
        holds: {
            $0.store.data.state != .cloning && $0.store.data.state != .rewinding
                && $0.postgres.report?.isTorn != true && $0.postgres.state != .absent
        })

    static let standbyRuns = Assumption(
        "Postgres runs as a standby.", ensuredBy: [.awaitStandby], holds: { $0.postgres.state == .standby })

    static let positionsAreKnown = Assumption(
        "A standby that receives no WAL knows where its WAL ends, and has a fresh heartbeat of the primary.",
        ensuredBy: [.awaitSettled, .awaitPrimaryWord],
        holds: {
            $0.postgres.report?.gate != .closed
                || $0.postgres.report?.finalWALPosition != nil && $0.hasPrimaryBeacon
        })

    static let notDiverged = Assumption(
        "The local WAL is not known to have diverged from the cluster's history.",
        ensuredBy: [.markRewinding, .diverged], holds: { !$0.hasDiverged })
}

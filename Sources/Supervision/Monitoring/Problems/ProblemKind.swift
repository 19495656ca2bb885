/// The kinds of problems that Matriarch reports. The raw values must not change, because external programs
/// rely on them. The event that is recorded when a problem begins uses the same raw value as its kind.
///
/// The order of the cases matters. A cause must be declared before its consequences, and problems of equal
/// severity are listed in this order.
public enum ProblemKind: String, CaseIterable, Sendable {
    case splitBrain = "split-brain"
    case duplicateMachine = "duplicate-machine"
    case commitsLost = "commits-lost"
    case noQuorum = "no-quorum"
    case noWrites = "no-writes"
    case wraparound = "wraparound"
    case diskReadOnly = "disk-read-only"
    case memberLost = "member-lost"
    case memberStopped = "member-stopped"
    case joinRefused = "join-refused"
    case peerRefused = "peer-refused"
    case notUnderstood = "not-understood"
    case dataUnusable = "data-unusable"
    case walSpaceLow = "wal-space-low"
    case diskFilling = "disk-filling"
    case failoverLoop = "failover-loop"
    case resourceExhausted = "resource-exhausted"
    case restartLoop = "restart-loop"
    case postgresHung = "postgres-hung"
    case postgresFails = "postgres-fails"
    case stateUnwritten = "state-unwritten"
    case misconfigured = "misconfigured"
    case settingsRefused = "settings-refused"
    case sourceFails = "source-fails"
    case workStalled = "work-stalled"
    case certificate = "certificate"
    case reindexNeeded = "reindex-needed"
    case memberDiffers = "member-differs"
    case notReady = "not-ready"
    case cutOff = "cut-off"
    case memberDown = "member-down"
    case durability = "durability"
    case writesStuck = "writes-stuck"
    case diskSlow = "disk-slow"
    case vacuumHeld = "vacuum-held"
    case slotLost = "slot-lost"
    case slotAtRisk = "slot-at-risk"
    case hookFails = "hook-fails"
    case clockDiffers = "clock-differs"
    case archiveFails = "archive-fails"
    case archiveGap = "archive-gap"
    case backupDamaged = "backup-damaged"
    case backupFails = "backup-fails"
    case backupOld = "backup-old"
    case verifyFails = "verify-fails"
    // No event is recorded for the kinds below. They appear only in the list of current problems.
    case memberState = "member-state"
    case keptBehind = "kept-behind"
    case checkFails = "check-fails"
    case lag = "lag"
    case slotsUnprotected = "slots-unprotected"
    case restartPending = "restart-pending"
    case upgradeWork = "upgrade-work"
    case paused = "paused"
    case fewVoters = "few-voters"
    case tagUnfollowed = "tag-unfollowed"
    case regionDiffers = "region-differs"
    case versionsDiffer = "versions-differ"

    /// Everything that Matriarch does with a problem of this kind, apart from detecting it.
    public var definition: ProblemDefinition {
        switch self {
        case .splitBrain:
            ProblemDefinition(
                topic: "member", causes: [], scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .resolved,
                endText: { "the split-brain alarm has ended: \($0) no longer sees two writable sites" })
        case .duplicateMachine:
            ProblemDefinition(
                topic: "member", causes: [], scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .resolved,
                endText: { "\($0) no longer sees two machines that claim to be the same member" })
        case .commitsLost:
            ProblemDefinition(
                topic: "member", causes: [], scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .resolved,
                endText: { "the alarm commits-lost on \($0) has expired. That has restored no commit" })
        case .noQuorum:
            ProblemDefinition(
                topic: "cluster",
                causes: [.noWrites, .memberLost, .memberStopped, .durability, .writesStuck] + Self.idleness,
                scope: .ordinary, begins: .onFirstVoter, ends: .when { _ in true },
                endEvent: .resolved, endText: { "\($0) reaches a majority of the voters again" })
        case .noWrites:
            ProblemDefinition(
                topic: "cluster", causes: Self.idleness, scope: .ordinary, begins: .whenFound,
                ends: .inService,
                endEvent: .resolved, endText: { _ in "clients can write again" })
        case .wraparound:
            ProblemDefinition(
                topic: "vacuum", causes: [.writesStuck, .vacuumHeld], scope: .primary, begins: .whenFound,
                ends: .when { $0.vacuumHorizon != nil },
                endEvent: .resolved, endText: clearedText)
        case .diskReadOnly:
            ProblemDefinition(
                topic: "disk", causes: [.diskFilling, .checkFails], scope: .primary,
                begins: .when { $0.postgres.applied?.isReadOnly == true },
                ends: .when { $0.isOpen && $0.postgres.applied?.isReadOnly == false },
                endEvent: .diskWritable,
                endText: { _ in "writes are no longer refused for lack of disk space" })
        case .memberLost:
            ProblemDefinition(
                topic: "member", causes: Self.failure, scope: .absentMember, begins: .onceReportsWereDue,
                ends: .whenNotFound,
                endEvent: .resolved, endText: { "\($0) is back" })
        case .memberStopped:
            ProblemDefinition(
                topic: "member", causes: Self.failure, scope: .absentMember, begins: .whenFound,
                ends: .whenNotFound,
                endEvent: .resolved, endText: { "\($0) is back" })
        case .joinRefused:
            ProblemDefinition(
                topic: "member", causes: [], scope: .ordinary, begins: .whenFound,
                ends: .when { $0.isInCluster },
                endEvent: .resolved, endText: clearedText)
        case .peerRefused:
            ProblemDefinition(
                topic: "member", causes: [], scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .resolved, endText: clearedText)
        case .notUnderstood:
            ProblemDefinition(
                topic: "member", causes: [], scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .resolved, endText: clearedText)
        case .dataUnusable:
            ProblemDefinition(
                topic: "member", causes: [.postgresHung, .postgresFails] + Self.failure, scope: .ordinary,
                begins: .whenFound, ends: .whenNotFound,
                endEvent: .resolved, endText: clearedText)
        case .walSpaceLow:
            ProblemDefinition(
                topic: "disk",
                causes: [.diskFilling, .postgresHung, .postgresFails, .stateUnwritten] + Self.failure,
                scope: .shutdownObstacle, begins: .whenFound, ends: .when { $0.health.report != nil },
                endEvent: .walSpaceAgain, endText: { "the WAL disk of \($0) has free space again" })
        case .diskFilling:
            ProblemDefinition(
                topic: "disk", causes: [.memberState, .checkFails], scope: .ordinary, begins: .whenFound,
                ends: .when { $0.health.report != nil && !$0.space.isFilling },
                endEvent: .diskSpaceAgain, endText: { "the disks of \($0) have free space again" })
        case .failoverLoop:
            ProblemDefinition(
                topic: "member", causes: [.restartLoop, .postgresHung, .postgresFails] + Self.failure,
                scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .failoverLoopOver,
                endText: {
                    "the alarm about repeated Postgres failures on \($0) is cleared, and the normal "
                        + "failover rules apply"
                })
        case .resourceExhausted:
            ProblemDefinition(
                topic: "resources", causes: [.postgresFails] + Self.failure, scope: .shutdownObstacle,
                begins: .whenFound, ends: .whenNotFound,
                endEvent: .resolved, endText: clearedText)
        case .restartLoop:
            ProblemDefinition(
                topic: "member", causes: Self.failure, scope: .ordinary, begins: .whenFound,
                ends: .whenNotFound,
                endEvent: .resolved, endText: clearedText)
        case .postgresHung:
            ProblemDefinition(
                topic: "member", causes: [.postgresHung, .postgresFails] + Self.failure,
                scope: .shutdownObstacle, begins: .whenFound, ends: .hangRuledOut,
                endEvent: .postgresAnswers, endText: { "Postgres on \($0) no longer hangs" })
        case .postgresFails:
            ProblemDefinition(
                topic: "member", causes: Self.failure, scope: .ordinary, begins: .whenFound,
                ends: .when { $0.isServing && $0.fence.report != nil },
                endEvent: .resolved, endText: clearedText)
        case .stateUnwritten:
            ProblemDefinition(
                topic: "member", causes: [.memberState, .checkFails], scope: .shutdownObstacle,
                begins: .whenFound, ends: .whenNotFound,
                endEvent: .stateWritten, endText: { "\($0) can write its state file again" })
        case .misconfigured:
            ProblemDefinition(
                topic: "member", causes: Self.failure, scope: .ordinary, begins: .whenFound,
                ends: .whenNotFound,
                endEvent: .configuredAgain,
                endText: { "Postgres on \($0) accepts its agent's connections again" })
        case .settingsRefused:
            ProblemDefinition(
                topic: "settings", causes: [.memberState, .checkFails], scope: .ordinary, begins: .whenFound,
                ends: .whenNotFound,
                endEvent: .resolved, endText: clearedText)
        case .sourceFails:
            ProblemDefinition(
                topic: "source", causes: Self.idleness, scope: .ordinary, begins: .whenFound,
                ends: .inService,
                endEvent: .streamsAgain, endText: { _ in "the cluster follows the source cluster again" })
        case .workStalled:
            ProblemDefinition(
                topic: "member", causes: Self.failure, scope: .shutdownObstacle, begins: .whenFound,
                ends: .whenNotFound,
                endEvent: .workGoesOn, endText: { "the stalled operation on \($0) is no longer stuck" })
        case .certificate:
            ProblemDefinition(
                topic: "certificate", causes: [], scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .resolved, endText: clearedText)
        case .reindexNeeded:
            ProblemDefinition(
                topic: "member", causes: [], scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .resolved, endText: { "\($0) no longer reports indexes that must be rebuilt" })
        case .memberDiffers:
            ProblemDefinition(
                topic: "member", causes: [], scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .resolved,
                endText: {
                    "\($0) no longer reports that its data_checksums or wal_segment_size differs from "
                        + "the primary's"
                })
        case .notReady:
            ProblemDefinition(
                topic: "readiness", causes: Self.failure, scope: .ordinary,
                begins: .when { $0.hasCheckedReadiness }, ends: .readinessChecked,
                endEvent: .readyAgain, endText: { "\($0) is ready again" })
        case .cutOff:
            ProblemDefinition(
                topic: "member", causes: Self.failure, scope: .ordinary, begins: .whenFound,
                ends: .when { $0.isServing && $0.fence.report != nil },
                endEvent: .streamsAgain, endText: { "\($0) receives WAL again" })
        case .memberDown:
            ProblemDefinition(
                topic: "member", causes: Self.failure, scope: .ordinary, begins: .whenFound,
                ends: .when { $0.isServing && $0.fence.report != nil },
                endEvent: .resolved, endText: clearedText)
        case .durability:
            ProblemDefinition(
                topic: "cluster", causes: [.writesStuck], scope: .primary, begins: .whenFound,
                ends: .when { $0.isOpen && $0.document?.durability.isJoint == false },
                endEvent: .resolved, endText: clearedText)
        case .writesStuck:
            ProblemDefinition(
                topic: "cluster", causes: Self.idleness, scope: .ordinary, begins: .whenFound,
                ends: .inServiceForAWhile,
                endEvent: .writesAgain, endText: { _ in "writes commit again" })
        case .diskSlow:
            ProblemDefinition(
                topic: "disk", causes: [], scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .diskSlowOver,
                endText: {
                    "the alarm about the slow WAL disk of \($0) is cleared. Either that disk is no "
                        + "longer much slower than a failover candidate's, or the disks can't be compared now"
                })
        case .vacuumHeld:
            ProblemDefinition(
                topic: "vacuum", causes: [], scope: .primary, begins: .whenFound,
                ends: .when { $0.vacuumHorizon != nil },
                endEvent: .resolved, endText: clearedText)
        case .slotLost:
            ProblemDefinition(
                topic: "slots", causes: [], scope: .primary, begins: .whenFound,
                ends: .when { $0.consumerSlots != nil },
                endEvent: .resolved,
                endText: {
                    "the primary no longer has the invalidated slot \($0). If you still need its consumer, "
                        + "give it a new slot and a full copy of the data"
                })
        case .slotAtRisk:
            ProblemDefinition(
                topic: "slots", causes: [], scope: .primary, begins: .whenFound,
                ends: .when { $0.consumerSlots != nil },
                endEvent: .resolved,
                endText: { "the replication slot \($0) is no longer near its limit, or no longer exists" })
        case .hookFails:
            ProblemDefinition(
                topic: "hook", causes: [], scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .resolved, endText: { "\($0) no longer has a failed call of its hook" })
        case .clockDiffers:
            ProblemDefinition(
                topic: "clock", causes: [], scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .clockAgrees, endText: { "the alarm about the clock of \($0) is cleared" })
        case .archiveFails:
            ProblemDefinition(
                topic: "backup", causes: [.backupFails, .backupOld], scope: .primary, begins: .whenFound,
                ends: .when { $0.hasSettledAsPrimary && !$0.archiving.isInDoubt },
                endEvent: .archivesAgain, endText: { _ in "WAL is archived again" })
        case .archiveGap:
            ProblemDefinition(
                topic: "backup", causes: [], scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .resolved, endText: clearedText)
        case .backupDamaged:
            ProblemDefinition(
                topic: "backup", causes: [], scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .backupSoundAgain, endText: { _ in "the newest backup has no damaged pages" })
        case .backupFails:
            ProblemDefinition(
                topic: "backup", causes: [.backupFails, .backupOld], scope: .primary, begins: .whenFound,
                ends: .when { $0.hasSettledAsPrimary },
                endEvent: .resolved, endText: clearedText)
        case .backupOld:
            ProblemDefinition(
                topic: "backup", causes: [], scope: .primary, begins: .whenFound,
                ends: .when { $0.hasSettledAsPrimary },
                endEvent: .resolved, endText: clearedText)
        case .verifyFails:
            ProblemDefinition(
                topic: "backup", causes: [], scope: .ordinary, begins: .whenFound, ends: .whenNotFound,
                endEvent: .resolved, endText: clearedText)
        case .memberState: .listedOnly(topic: "member", causes: Self.idleness)
        case .keptBehind: .listedOnly(topic: "member", causes: [])
        case .checkFails: .listedOnly(topic: "checks", causes: [])
        case .lag: .listedOnly(topic: "lag", causes: [])
        case .slotsUnprotected: .listedOnly(topic: "slots", causes: [])
        case .restartPending: .listedOnly(topic: "settings", causes: [])
        case .upgradeWork: .listedOnly(topic: "member", causes: [])
        case .paused: .listedOnly(topic: "cluster", causes: [])
        case .fewVoters: .listedOnly(topic: "cluster", causes: [])
        case .tagUnfollowed: .listedOnly(topic: "tags", causes: [])
        case .regionDiffers: .listedOnly(topic: "settings", causes: [])
        case .versionsDiffer: .listedOnly(topic: "versions", causes: [])
        }
    }

    /// The problems that a member has merely because it is not serving.
    private static let idleness: [ProblemKind] = [.memberState, .checkFails, .lag, .slotsUnprotected]

    /// The problems that follow when a member's Postgres fails or can't be reached.
    private static let failure: [ProblemKind] =
        [.notReady, .cutOff, .memberDown, .durability, .writesStuck, .vacuumHeld] + idleness

    /// Returns the text for the end of an alarm that has no wording of its own.
    private func clearedText(_ subject: String) -> String {
        "the alarm \(rawValue) for \(subject) is cleared"
    }
}

/// The kinds of problems that Matriarch reports. The raw values must not change, because external programs
/// rely on them. The event that is recorded when a problem begins uses the same raw value as its kind.
///
/// The order of the cases matters. A cause must be declared before its consequences, and problems of equal
/// severity are listed in this order.
public enum ProblemKind: String, CaseIterable, Sendable {
    case splitBrain = "split-brain"
    case duplicateMachine = "duplicate-machine"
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

    /// The kinds of problems that a problem of this kind can cause.
    var effects: [ProblemKind] {
        let idleness: [ProblemKind] = [.memberState, .checkFails, .lag, .slotsUnprotected]
        let failure: [ProblemKind] =
            [.notReady, .cutOff, .memberDown, .durability, .writesStuck, .vacuumHeld] + idleness
        return switch self {
        case .noQuorum: [.noWrites, .memberLost, .memberStopped, .durability, .writesStuck] + idleness
        case .noWrites, .sourceFails, .memberState, .writesStuck: idleness
        case .wraparound: [.writesStuck, .vacuumHeld]
        case .diskReadOnly: [.diskFilling, .checkFails]
        case .walSpaceLow: [.diskFilling, .postgresHung, .postgresFails, .stateUnwritten] + failure
        case .dataUnusable, .failoverLoop, .postgresHung: [.postgresHung, .postgresFails] + failure
        case .memberLost, .memberStopped, .postgresFails, .misconfigured, .workStalled, .notReady, .cutOff,
            .memberDown:
            failure
        case .diskFilling, .stateUnwritten, .settingsRefused: [.memberState, .checkFails]
        case .durability: [.writesStuck]
        case .archiveFails, .backupFails: [.backupFails, .backupOld]
        default: []
        }
    }

    /// Returns the kind and the text of the event that is recorded when a problem of this kind ends.
    /// `subject` is the name of the affected member, or "the cluster".
    func ending(on subject: String) -> (kind: EventKind, text: String) {
        switch self {
        case .splitBrain:
            (.resolved, "the split-brain alarm has ended: \(subject) no longer sees two writable sites")
        case .duplicateMachine:
            (.resolved, "\(subject) no longer sees two machines that claim to be the same member")
        case .noQuorum: (.resolved, "\(subject) reaches a majority of the voters again")
        case .noWrites: (.resolved, "clients can write again")
        case .memberLost, .memberStopped: (.resolved, "\(subject) is back")
        case .diskReadOnly: (.diskWritable, "writes are no longer refused for lack of disk space")
        case .walSpaceLow: (.walSpaceAgain, "the WAL disk of \(subject) has free space again")
        case .diskFilling: (.diskSpaceAgain, "the disks of \(subject) have free space again")
        case .failoverLoop:
            (
                .failoverLoopOver,
                "the alarm about repeated Postgres failures on \(subject) is cleared, and the normal "
                    + "failover rules apply"
            )
        case .postgresHung: (.postgresAnswers, "Postgres on \(subject) no longer hangs")
        case .stateUnwritten: (.stateWritten, "\(subject) can write its state file again")
        case .misconfigured:
            (.configuredAgain, "Postgres on \(subject) accepts its agent's connections again")
        case .sourceFails: (.streamsAgain, "the cluster follows the source cluster again")
        case .workStalled: (.workGoesOn, "the stalled operation on \(subject) is no longer stuck")
        case .reindexNeeded: (.resolved, "\(subject) no longer reports indexes that must be rebuilt")
        case .memberDiffers:
            (
                .resolved,
                "\(subject) no longer reports that its data_checksums or wal_segment_size differs from "
                    + "the primary's"
            )
        case .notReady: (.readyAgain, "\(subject) is ready again")
        case .cutOff: (.streamsAgain, "\(subject) receives WAL again")
        case .writesStuck: (.writesAgain, "writes commit again")
        case .diskSlow:
            (
                .diskSlowOver,
                "the alarm about the slow WAL disk of \(subject) is cleared. Either that disk is no "
                    + "longer much slower than a failover candidate's, or the disks can't be compared now"
            )
        case .clockDiffers: (.clockAgrees, "the alarm about the clock of \(subject) is cleared")
        case .archiveFails: (.archivesAgain, "WAL is archived again")
        case .backupDamaged: (.backupSoundAgain, "the newest backup has no damaged pages")
        default: (.resolved, "the alarm \(rawValue) for \(subject) is cleared")
        }
    }
}

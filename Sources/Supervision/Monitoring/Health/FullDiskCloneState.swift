import Consensus

// This file recovers a standby that has stopped, or receives no WAL, because its disk is full. Such a standby
// can't replay the TRUNCATE or DROP that has freed space on the primary, so the agent clones it from the
// primary again (protocol: A disk that fills).

/// Tracks when a standby with a full disk should next check whether a new clone of the primary would fit, and
/// the result of the last check.
struct FullDiskCloneState: Sendable {
    /// How long the disk must be full before the first check. The delay keeps a briefly full disk from
    /// causing a clone.
    private static let firstWait = Duration.seconds(15)
    private static let askInterval = Duration.seconds(5)
    private static let mostDoublings = 8

    private var askAt: Instant?
    /// The number of clones that a full disk has caused so far. The initial delay doubles with each clone,
    /// because files that don't belong to Postgres may fill the disk again every time.
    private var clones = 0
    /// Whether the last check found that a new clone would fit on the disk once the current data is removed.
    private(set) var fitsClone = false

    mutating func observe(isFull: Bool, at now: Instant) {
        guard isFull else { return (askAt, fitsClone) = (nil, false) }
        askAt = askAt ?? now + Self.firstWait * (1 << min(clones, Self.mostDoublings))
    }

    func isFitCheckDue(at now: Instant) -> Bool { askAt.map { $0 <= now } ?? false }

    mutating func answered(fits: Bool, at now: Instant) {
        if askAt != nil { (askAt, fitsClone) = (now + Self.askInterval, fits) }
    }

    mutating func dataGivenUp() { if fitsClone { (askAt, fitsClone, clones) = (nil, false, clones + 1) } }
}

extension Rule {
    static let cloneFullDisk = Rule(
        name: "clone-full-disk",
        why: "A standby whose disk is full is cloned again when the primary's data fits on that disk.",
        applies: { $0.asksToCloneForRoom && $0.isNextToClone },
        action: {
            .giveUp(
                $0.cloningRecord,
                "its disk is too full to replay WAL. The agent replaces its data with a new clone of "
                    + "the primary, which fits on that disk")
        })

    static let weighClone = Rule(
        name: "weigh-clone",
        why: "This standby's disk is full, so the agent checks whether a new clone of the primary would fit.",
        applies: { node in
            node.isStuckOnFullDisk && node.space.full.isFitCheckDue(at: node.now)
                && node.jobs.checkpoint == nil
        },
        action: { node in
            var plan = DiskCleanupPlan(
                path: node.health.report?.disk?.path ?? "", isDataValid: false, checkpoints: false)
            plan.source = node.view.joiningUpstream
            return plan.source == nil ? .wait(node.startObstacle) : .order(.makeRoom(plan))
        })
}

extension Node {
    fileprivate var isStuckOnFullDisk: Bool {
        // A running standby whose replay is paused or delayed is not cloned. The operator may need its older
        // data to undo a mistake, and the standby frees space anyway once it replays its WAL.
        let isStarved = health.isCutOff && !postgres.isStreaming && postgres.report?.unpromotable == nil
        return health.hasFullDisk && (postgres.state == .stopped || isStarved) && hasUsableData
            && !isLeader && !isPrimaryOnRecord
            && hasOpenLineage && isSourceReachable && !isHeldFrozen && !isPaused && !isReserve
            && !postgres.isReplayPaused
    }

    var asksToCloneForRoom: Bool { space.full.fitsClone && isStuckOnFullDisk }
}

extension FullDiskCloneState {
    static let fullDiskAdvice =
        ". Enlarge the disk. Alternatively, if the primary's data shrinks enough to fit, the agent "
        + "frees space by cloning this standby again (unless its replay is delayed or paused)"
}

extension PostgresHealthState {
    /// Whether this member's fullest disk has less free space than the minimum that Postgres needs for WAL.
    /// The fullest disk may be the one that holds the tables, and not the WAL disk.
    var hasFullDisk: Bool {
        guard let report, let disk = report.disk else { return false }
        return disk.freeBytes < report.walSegmentBytes * HealthReport.leastSegments
    }
}

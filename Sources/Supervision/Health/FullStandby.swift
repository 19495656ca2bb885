import Consensus

// A standby that has stopped on a full disk, or receives nothing there, can't replay the `truncate` or `drop`
// that has made room on the primary, so it is cloned again (protocol: A disk that fills).

/// What a member remembers of a disk on which its Postgres can't run.
struct FullStandby: Sendable {
    /// A disk that is full for a moment costs no clone.
    private static let firstWait = Duration.seconds(15)
    private static let askInterval = Duration.seconds(5)
    private static let mostDoublings = 8

    private var askAt: Instant?
    /// Other files may fill the disk again after each clone, so the wait doubles.
    private var clones = 0
    /// By the last answer, a clone would have room in the place of the data.
    private(set) var fitsClone = false

    mutating func observe(isFull: Bool, at now: Instant) {
        guard isFull else { return (askAt, fitsClone) = (nil, false) }
        askAt = askAt ?? now + Self.firstWait * (1 << min(clones, Self.mostDoublings))
    }

    func isQuestionDue(at now: Instant) -> Bool { askAt.map { $0 <= now } ?? false }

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
            node.isStuckOnFullDisk && node.space.full.isQuestionDue(at: node.now)
                && node.jobs.checkpoint == nil
        },
        action: { node in
            var plan = RoomPlan(
                path: node.health.report?.disk?.path ?? "", isDataValid: false, checkpoints: false)
            plan.source = node.view.joiningUpstream
            return plan.source == nil ? .wait(node.startObstacle) : .order(.makeRoom(plan))
        })
}

extension Node {
    static let fullDiskAdvice =
        ". Enlarge the disk. Alternatively, if the primary's data shrinks enough to fit, the agent "
        + "frees space by cloning this standby again (unless its replay is delayed or paused)"

    /// The fullest disk has less room than Postgres needs for WAL. That may be the one with the tables.
    var hasFullDisk: Bool {
        guard let report = health.report, let disk = report.disk else { return false }
        return disk.freeBytes < report.walSegmentBytes * HealthReport.leastSegments
    }

    fileprivate var isStuckOnFullDisk: Bool {
        // A paused or delayed standby may be the operator's way back, and makes room when it replays.
        let isStarved = health.isCutOff && !isStreaming && postgres.report?.unpromotable == nil
        return hasFullDisk && (postgres.state == .stopped || isStarved) && hasUsableData
            && !isLeader && !isPrimaryOnRecord
            && hasOpenLineage && isSourceReachable && !isHeldFrozen && !isPaused && !isReserve
            && !isReplayPaused
    }

    var asksToCloneForRoom: Bool { space.full.fitsClone && isStuckOnFullDisk }
}

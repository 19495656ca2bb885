import Consensus

// What a member does when a disk is full (ENOSPC), read-only or broken.
//
// The disk with the WAL. Below `scarceSegments` an alarm is raised. Below `leastSegments` there is a
// `startObstacle`: Postgres is not started (`await-disk`) and the member is unfit to lead. A primary whose
// Postgres has stopped on such a disk fails over without a rule of its own: `mustLetGo` ends its claim to the
// epoch, `disarm-the-dead` disarms the guard, and `spent-epoch` releases the term to the best candidate.
//
// The disk with the state file (protocol: A disk that refuses). What waits for a write goes on waiting, so
// the member sends nothing that a crash could take back: it takes no new term, vote or document. An open
// primary switches over (`unwritten-handover`), and any other leader releases its term (`unwritten-release`).
//
// `StorageProbe` measures the free space and `StateWriter` reports failed writes. `ManagedSettings` limits
// what slots may keep, and a clone checks for room before it begins.

extension HealthReport {
    /// With room for fewer WAL segments than this, an alarm is raised.
    public static let scarceSegments: UInt64 = 16
    /// With room for fewer WAL segments than this, Postgres would not get far and is not started.

    public static let leastSegments: UInt64 = 2

    public var isSpaceScarce: Bool { has(fewerThan: Self.scarceSegments) }

    public var isSpaceGone: Bool { has(fewerThan: Self.leastSegments) || disk?.lacksInodes == true }

    private func has(fewerThan segments: UInt64) -> Bool {
        walFreeBytes.map { $0 / max(walSegmentBytes, 1) < segments } ?? false
    }
}

extension Rule {
    static let unwrittenRelease = Rule(
        name: "unwritten-release",
        why: "A leader that can't write its state file can't be promoted, so it hands the leadership to "
            + "another member.",
        applies: { node in
            node.store.isUnwritable && node.isLeader && !node.switchover.isRunning && node.isFenced
                && node.restartCandidate != nil
        },
        action: { node in
            .release(to: node.restartCandidate, "\(node.me) can't write its state file")
        })

    /// A primary that can't write its state file switches over while it still works
    /// (protocol: A disk that refuses).
    static let unwrittenHandover = Rule(
        name: "unwritten-handover",
        why: "The agent can't write to its state directory, so it switches the primary over to another "
            + "member as a precaution.",
        applies: { $0.unwrittenTarget != nil },
        action: { node in
            guard let target = node.unwrittenTarget, var document = node.document else { return .wait(nil) }
            document.switchover = SwitchoverIntent(
                target: target, from: node.me, term: node.raft.term, reason: "unwritten")
            return .offerSwitchover(
                document, "\(node.me) can't write its state file: switching over to \(target)")
        })

    static let awaitDisk = Rule(
        name: "await-disk",
        why: "Postgres is not started while its disk is full or hung, because it would fail again.",
        applies: { node in
            node.postgres.state == .stopped && node.hasUsableData && !node.isLeader
                && node.startObstacle != nil
        },
        action: { node in
            let isFull = node.hasFullDisk && node.storageHang == nil && !node.isPrimaryOnRecord
            return .wait(node.startObstacle.map { isFull ? $0 + Node.fullDiskAdvice : $0 })
        })
}

extension Node {
    /// Why the state file can't be written, for `status` and for the choice of a leader.
    var unwrittenReason: String? { store.writeFailure.map { "its state file can't be written: \($0.error)" } }

    /// Whether there is too little room for WAL to start Postgres. The last report counts however old it is,
    /// because the probe would report freed space.
    var lacksWALSpace: Bool { health.report?.isSpaceGone ?? false }

    /// The free and the required space for WAL, as the reason why Postgres is not started.
    var walSpace: String {
        if let disk = health.report?.disk, disk.lacksInodes {
            return
                "the disk of \(disk.path) has no free inodes; Postgres is not started until files are removed"
        }
        let free = health.report?.walFreeBytes ?? 0
        let least = (health.report?.walSegmentBytes ?? 0) * HealthReport.leastSegments
        return "only \(free.byteSize) are free on its WAL disk; Postgres is not started until "
            + "\(least.byteSize) are free"
    }

    func scarcity(_ health: HealthReport) -> String {
        "only \((health.walFreeBytes ?? 0).byteSize) are free on its WAL disk: free some space, or "
            + "Postgres will have to stop"
    }

    /// Why the local Postgres is not started now; nil when it may be.
    var startObstacle: String? { storageHang ?? (lacksWALSpace ? walSpace : nil) }

    /// How long state writes must fail before a switchover, so that a briefly full disk causes none.
    static let unwrittenTimeout = Duration.seconds(5)
    /// The least time between two attempts at such a switchover.
    static let unwrittenRetry = Duration.seconds(60)

    /// The member that the open primary switches over to because its state file can't be written.
    var unwrittenTarget: MemberID? {
        guard let since = store.writeFailure?.since, now - since >= Node.unwrittenTimeout,
            switchover.offeredAt.map({ now - $0 >= Node.unwrittenRetry }) ?? true,
            mayOfferSwitchover, othersAreMajority
        else { return nil }
        return candidates.first
    }

    /// Whether this primary may begin a switchover without an operator's command.
    var mayOfferSwitchover: Bool {
        isOpen && !switchover.isRunning && raft.canPropose && document?.switchover == nil
            && document?.loan == nil && !isPaused && !isStopping
    }
}

import Consensus

// This file defines what a member does when a disk is full (ENOSPC), read-only or broken.
//
// When the WAL disk has room for fewer than `scarceSegments` segments, an alarm is raised. Below
// `leastSegments`, `startObstacle` is set: Postgres is not started (rule `await-disk`), and the member is
// unfit to be the Raft leader. If a primary's Postgres has stopped on such a disk, the ordinary rules perform
// the failover. `mustGiveUpPrimaryRole` makes the member give up the primary role, `disarm-the-dead`
// withdraws the permission to run Postgres as the primary, and `spent-epoch` hands the leadership to the best
// candidate.
//
// When the agent's state file can't be written, everything that depends on the write keeps waiting (protocol:
// A disk that refuses). The member accepts no new Raft term, casts no vote and stores no new cluster state,
// so it never sends a message that it could forget in a crash. A working primary switches over (rule
// `unwritten-handover`), and any other leader gives up its leadership (rule `unwritten-release`).
//
// `StorageProbe` measures the free space, and `StateWriter` reports failed writes. `ManagedSettings` limits
// the WAL that replication slots may retain, and a clone checks for free space before it begins.

extension HealthReport {
    /// An alarm is raised when the WAL disk has room for fewer than this number of WAL segments.
    public static let scarceSegments: UInt64 = 16
    /// Postgres is not started when the WAL disk has room for fewer than this number of WAL segments, because
    /// it would soon fail again.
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

    /// Switches over to another member if the primary's agent can't write its state file. The switchover is a
    /// precaution, taken while Postgres still works (protocol: A disk that refuses).
    static let unwrittenHandover = Rule(
        name: "unwritten-handover",
        why: "The agent can't write to its state directory, so it switches the primary over to another "
            + "member as a precaution.",
        applies: { $0.stateWriteFailureSuccessor != nil },
        action: { node in
            guard let target = node.stateWriteFailureSuccessor, var document = node.document else {
                return .wait(nil)
            }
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
            let isFull = node.health.hasFullDisk && node.storageHang == nil && !node.isPrimaryOnRecord
            return .wait(node.startObstacle.map { isFull ? $0 + FullDiskCloneState.fullDiskAdvice : $0 })
        })
}

extension Node {
    /// Whether the WAL disk has too little free space to start Postgres. The last health report is used
    /// however old it is, because the disk probe would have sent a new report if space had been freed.
    var lacksWALSpace: Bool { health.report?.isSpaceGone ?? false }

    /// A message that explains why Postgres is not started. It gives the free and the required space on the
    /// WAL disk, or says that the disk has no free inodes.
    private var walSpace: String {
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

    /// The reason why the local Postgres must not be started now, which is a hung or full WAL disk. It is nil
    /// if the disk is usable.
    var startObstacle: String? { storageHang ?? (lacksWALSpace ? walSpace : nil) }

    /// How long writes to the state file must fail before the primary switches over. The delay keeps a
    /// briefly full disk from causing a switchover.
    private static let unwrittenTimeout = Duration.seconds(5)
    /// The minimum time between two attempts to switch over because the state file can't be written.
    private static let unwrittenRetry = Duration.seconds(60)

    /// The member to which this primary should switch over because its state file can't be written. It is nil
    /// if no such switchover is due or possible.
    fileprivate var stateWriteFailureSuccessor: MemberID? {
        guard let since = store.writeFailure?.since, now - since >= Node.unwrittenTimeout,
            switchover.offeredAt.map({ now - $0 >= Node.unwrittenRetry }) ?? true,
            mayOfferSwitchover, othersAreMajority
        else { return nil }
        return candidates.first
    }

    /// Whether this primary may start an automatic switchover now, that is, one that no operator has
    /// requested.
    var mayOfferSwitchover: Bool {
        isOpen && !switchover.isRunning && raft.canPropose && document?.switchover == nil
            && document?.loan == nil && !isPaused && !isStopping
    }
}

extension StateStore {
    /// The reason why the agent's state file can't be written, or nil if it can. The reason is shown by
    /// `matriarch status`, and is considered when a leader is chosen.
    var stateWriteFailureReason: String? {
        writeFailure.map { "its state file can't be written: \($0.error)" }
    }
}

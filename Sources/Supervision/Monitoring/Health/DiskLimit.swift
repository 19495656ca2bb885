public import Consensus

// This file implements the setting `disk_read_only_at`. Each member warns when its own disk approaches that
// limit. When a disk reaches the limit, the primary refuses writes from applications (protocol: A disk that
// fills).

/// Identifies the member whose disk has reached `disk_read_only_at`. The property names are used as JSON keys
/// in the cluster's status.
public struct FullDisk: Hashable, Codable, Sendable, CustomStringConvertible {
    public var member: MemberID
    /// The disk's usage at the time when it reached the limit, in percent.
    public var percent: Int

    public var description: String { "a disk on \(member) reached \(percent)% usage" }
}

extension Rule {
    static let makeRoom = Rule(
        name: "make-room",
        why: "A disk is filling: the agent frees the space that it can, and finds out what is growing.",
        applies: { node in
            node.space.isRoundDue(endsWriters: node.terminatesWriters, at: node.now)
                && node.jobs.checkpoint == nil
                && (node.isOpen || node.postgres.isStreaming || node.isStandbyOutOfRoom)
                && node.document?.switchover == nil
        },
        action: { node in
            let applied = node.postgres.applied
            return .order(
                .makeRoom(
                    DiskCleanupPlan(
                        path: node.health.report?.disk?.path ?? "",
                        isDataValid: node.store.data.state == .valid,
                        checkpoints: node.forcesCheckpointForRoom,
                        onlyWriter: node.terminatesWriters ? applied?.credentials.operatorRole : nil)))
        })

    static let limitWrites = Rule(
        name: "limit-writes",
        why:
            "While a disk is nearly full, applications' writes are refused: a full disk would stop "
            + "Postgres on every member.",
        applies: { $0.writesAsPrimary && $0.wantedFullDisk != $0.document?.fullDisk },
        action: { node in
            guard var document = node.document else { return .wait(nil) }
            document.fullDisk = node.wantedFullDisk
            return .propose(document, "")
        })
}

extension Node {
    /// Returns an action that waits for the given `reason`, or the action of the rule `limit-writes` if that
    /// rule applies. Rules with a higher priority than `limit-writes` use this when they may wait for
    /// minutes. Otherwise they would block `limit-writes` while clients fill the disk.
    func waitWhileClientsWrite(_ reason: String) -> Action {
        Rule.limitWrites.applies(self) ? Rule.limitWrites.action(self) : .wait(reason)
    }
}

/// How close one member's disks are to the limit `disk_read_only_at`.
private struct DiskLimitMargin {
    /// The free space on the WAL disk at which a member counts as having reached the limit, whatever its
    /// usage in percent. On a small disk, the last few percent could not hold the WAL that is written before
    /// the read-only mode takes effect.
    private static let leastWALBytes: UInt64 = 64 << 20
    /// The free WAL space that counts as one percentage point of `margin`. Only the space beyond
    /// `leastWALBytes` is counted, which reduces the margin of a small disk.
    private static let bytesPerPoint: UInt64 = 6 << 20

    let disk: FullDisk
    /// The number of percentage points that remain below the limit. It is zero or negative once the limit is
    /// reached.
    let margin: Int

    init?(of member: MemberID, percent: Int?, walFreeBytes: UInt64?, limit: Int?) {
        guard let percent, let limit else { return nil }
        let spare = walFreeBytes.map { ($0 - min($0, Self.leastWALBytes)) / Self.bytesPerPoint }
        disk = FullDisk(member: member, percent: percent)
        margin = min(limit - percent, spare.map { Int(clamping: $0) } ?? .max)
    }
}

extension Node {
    /// Whether the local primary is in read-only mode because of a full disk, so that applications' writing
    /// transactions must be terminated.
    fileprivate var terminatesWriters: Bool { postgres.applied?.isReadOnly == true && isOpen }

    /// Writes are allowed again when disk usage has fallen this many percentage points below the limit.
    private static let writableMargin = 5
    /// A standby's full disk makes the cluster read-only only if another member's disk is also within this
    /// many percentage points of the limit. A standby that fills up alone has a local problem, which must not
    /// stop writes for the whole cluster.
    private static let sharedMargin = 15

    private var ownFullness: DiskLimitMargin? {
        DiskLimitMargin(
            of: me, percent: health.report?.disk?.percent, walFreeBytes: health.report?.walFreeBytes,
            limit: view.diskLimit)
    }

    private var standbyFullness: [DiskLimitMargin] {
        (document?.members ?? []).compactMap { member in
            guard member.id != me, member.region == document?.primaryRegion, isReachable(member.id),
                let heard = peers.report(of: member.id)?.report, heard.dataState == .valid,
                heard.holdsReplacedData != true
            else { return nil }
            return DiskLimitMargin(
                of: member.id, percent: heard.diskPercent, walFreeBytes: heard.walFreeBytes,
                limit: view.diskLimit)
        }
    }

    /// The value that `fullDisk` should have in the replicated cluster state: the disk because of which
    /// writes must be refused, or nil if writes are allowed. The current value is kept until the primary has
    /// measured its own disk.
    fileprivate var wantedFullDisk: FullDisk? {
        guard let document, view.diskLimit != nil else { return nil }
        guard let own = ownFullness else { return document.fullDisk }
        let near = (standbyFullness + [own]).filter { $0.margin <= Node.sharedMargin }
        let fullest = near.count < 2 ? own : near.reduce(own) { $1.margin < $0.margin ? $1 : $0 }
        if let known = document.fullDisk { return fullest.margin >= Node.writableMargin ? nil : known }
        return fullest.margin <= 0 ? fullest.disk : nil
    }

    /// Whether this member is a standby whose WAL disk is full. Such a standby can't become the leader, so it
    /// must free WAL space even when there is no primary left to stream from.
    fileprivate var isStandbyOutOfRoom: Bool { postgres.state == .standby && lacksWALSpace }

    /// Whether the next disk cleanup should force a checkpoint, which lets Postgres remove old WAL. A standby
    /// always forces one, because a restartpoint writes no WAL. A primary does so only at intervals, because
    /// after each checkpoint it must write full-page images to the WAL again.
    fileprivate var forcesCheckpointForRoom: Bool {
        guard isOpen else { return true }
        return postgres.applied?.savesSpace == true && space.isCheckpointDue(at: now)
    }

    mutating func watchDiskSpace() {
        space.observe(margin: ownFullness?.margin)
        if space.isFilling { space.observe(areStandbysShort: areStandbysShort, at: now) }
    }

    private var areStandbysShort: Bool { standbyFullness.contains { $0.margin <= Node.sharedMargin } }

    /// A warning that says how full the local disk is, how soon it will reach the limit, and what is growing.
    /// It is nil while the disk has enough free space.
    var diskWarning: String? {
        guard let survey = space.survey, let disk = health.report?.disk, let limit = view.diskLimit else {
            return nil
        }
        if disk.isShortOfInodes {
            return
                "the disk of \(disk.path) has \(disk.percent)% of its inodes in use, and only "
                + "\(disk.freeInodes) are free"
        }
        var text = "the disk of \(disk.path) is \(disk.percent)% full, \(disk.freeBytes.byteSize) are free"
        if disk.percent < limit, document?.fullDisk == nil, let seconds = space.seconds(until: limit) {
            let time = Duration.seconds(1).scaled(by: seconds)
            text += "; at this rate it reaches disk_read_only_at (\(limit)%) in \(time.roughly)"
        }
        return survey.text.isEmpty ? text : "\(text). \(survey.text)"
    }

    var fillingDisk: Problem? {
        guard let diskWarning else { return nil }
        let isLog = space.survey?.isMostlyLog == true
        let otherwise =
            "if WAL is held for a slot, get the slot's consumer to catch up (drop a slot only if its "
            + "consumer is gone for good). If WAL is held for the archive, fix archiving. Otherwise "
            + DiagnosticFinding.fullDiskRemedy
        var problem = Problem.alarm(
            .diskFilling, of: me.name, "\(me): \(diskWarning)",
            remedy: isLog ? DiskSurvey.logRemedy : otherwise)
        if isLog { problem.stage = DiskSurvey.logStage }
        return problem
    }

    /// The possible targets of a switchover, if every standby's disk is far from the limit. Otherwise the
    /// list is empty, because the cluster would stay read-only after the switchover.
    ///
    /// The list is also empty just after the standbys have gained room. The members remove old WAL at
    /// slightly different times, and that difference must not cause a switchover.
    var roomierSuccessors: [MemberID] {
        guard !areStandbysShort, !space.mayCatchUpWithStandbys(at: now) else { return [] }
        let standbys = standbyFullness
        return successors.filter { member in
            standbys.contains { $0.disk.member == member } && !hasMuchToReplay(member)
                && slotsLeft(behindBy: member) == nil
        }
    }
}

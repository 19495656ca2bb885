public import Consensus

// `disk_read_only_at`: each member warns of its own disk, and the primary refuses applications' writes
// (protocol: A disk that fills).

/// The disk that has reached `disk_read_only_at`. The keys are those of the status.
public struct FullDisk: Hashable, Codable, Sendable, CustomStringConvertible {
    public var member: MemberID
    /// How full it was then.
    public var percent: Int

    public var description: String { "a disk on \(member) reached \(percent)% usage" }
}

extension Rule {
    static let makeRoom = Rule(
        name: "make-room",
        why: "A disk is filling: the agent frees the space that it can, and finds out what is growing.",
        applies: { node in
            node.space.isRoundDue(endsWriters: node.endsWriters, at: node.now) && node.jobs.checkpoint == nil
                && (node.isOpen || node.isStreaming || node.isStandbyOutOfRoom)
                && node.document?.switchover == nil
        },
        action: { node in
            let applied = node.postgres.applied
            return .order(
                .makeRoom(
                    RoomPlan(
                        path: node.health.report?.disk?.path ?? "",
                        isDataValid: node.store.data.state == .valid,
                        checkpoints: node.forcesCheckpointForRoom,
                        onlyWriter: node.endsWriters ? applied?.credentials.operatorRole : nil)))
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
    /// For a rule before `limit-writes` that may wait for minutes, in which the disk may fill.
    func waitWhileClientsWrite(_ reason: String) -> Action {
        Rule.limitWrites.applies(self) ? Rule.limitWrites.action(self) : .wait(reason)
    }
}

/// How near one member's disks are to the limit.
private struct Fullness {
    /// A few per cent of a small disk do not hold the WAL that is written until the limit is in force.
    private static let leastWALBytes: UInt64 = 64 << 20
    /// Below this much free space for WAL, each point of the margin needs so many bytes.
    private static let bytesPerPoint: UInt64 = 6 << 20

    let disk: FullDisk
    /// The points that are left below the limit; 0 or less at the limit.
    let margin: Int

    init?(of member: MemberID, percent: Int?, walFreeBytes: UInt64?, limit: Int?) {
        guard let percent, let limit else { return nil }
        let spare = walFreeBytes.map { ($0 - min($0, Self.leastWALBytes)) / Self.bytesPerPoint }
        disk = FullDisk(member: member, percent: percent)
        margin = min(limit - percent, spare.map { Int(clamping: $0) } ?? .max)
    }
}

extension Node {
    fileprivate var endsWriters: Bool { postgres.applied?.isReadOnly == true && isOpen }

    /// Writes are let in again so many points below the limit.
    private static let writableMargin = 5
    /// A standby's disk counts while another member's is this near the limit. Otherwise the standby has a
    /// trouble of its own, which must not stop the cluster.
    private static let sharedMargin = 15

    private var ownFullness: Fullness? {
        Fullness(
            of: me, percent: health.report?.disk?.percent, walFreeBytes: health.report?.walFreeBytes,
            limit: view.diskLimit)
    }

    /// What the document should say. It stays as it is until the primary knows its own disk.
    fileprivate var wantedFullDisk: FullDisk? {
        guard let document, let limit = view.diskLimit else { return nil }
        guard let own = ownFullness else { return document.fullDisk }
        let standbys = document.members.compactMap { member -> Fullness? in
            guard member.id != me, member.region == document.primaryRegion, isReachable(member.id),
                let heard = report(of: member.id)?.report, heard.dataState == .valid,
                heard.holdsReplacedData != true
            else { return nil }
            return Fullness(
                of: member.id, percent: heard.diskPercent, walFreeBytes: heard.walFreeBytes, limit: limit)
        }
        let near = (standbys + [own]).filter { $0.margin <= Node.sharedMargin }
        let fullest = near.count < 2 ? own : near.reduce(own) { $1.margin < $0.margin ? $1 : $0 }
        if let known = document.fullDisk { return fullest.margin >= Node.writableMargin ? nil : known }
        return fullest.margin <= 0 ? fullest.disk : nil
    }

    /// Such a standby may not lead, so it must free its WAL even when no primary is left to stream from.
    fileprivate var isStandbyOutOfRoom: Bool { postgres.state == .standby && lacksWALSpace }

    /// A primary's checkpoint makes it log whole pages again. A standby's restartpoint costs no WAL.
    fileprivate var forcesCheckpointForRoom: Bool {
        guard isOpen else { return true }
        return postgres.applied?.savesSpace == true && space.isCheckpointDue(at: now)
    }

    mutating func watchDiskSpace() { space.observe(margin: ownFullness?.margin) }

    /// How full the local disk is, how soon it reaches the limit, and what grows; nil while it has room.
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
        return survey.isEmpty ? text : "\(text). \(survey)"
    }
}

import Consensus
import Supervision

/// The WAL archive, which all machines share.
struct Archive {
    /// A segment file: its number, and the branch of the WAL that its last byte belongs to.
    struct Segment: Hashable {
        let branch: Int
        let number: UInt64
    }

    /// Small enough that a few writes fill one.
    let segmentBytes: UInt64
    var stored: Set<Segment> = []
    /// Segments that a primary has passed over, for a reason that the protocol allows.
    var givenUp: Set<Segment> = []
    /// It accepts nothing until then.
    var failsUntil = WorldTime.zero
    /// The segment at which the last round of an agent began.
    var lastRound: UInt64?

    init(_ options: Options) { segmentBytes = options.writeBytes * 8 }

    func number(of lsn: LSN) -> UInt64 { lsn.bytes / segmentBytes }
    func start(of number: UInt64) -> LSN { LSN(number * segmentBytes) }
}

/// Which segments a data directory has in pg_wal, by number.
struct WALFiles {
    /// The first segment that came with the base backup. Earlier ones were never here.
    let copiedFrom: UInt64
    /// Earlier segments were recycled.
    var oldest: UInt64
    /// The slot that keeps WAL for the archive.
    var hold: UInt64?
    /// The next segment for Postgres' own archiver, which sees to what this server wrote as primary.
    var ready: UInt64

    init(from number: UInt64) { (copiedFrom, oldest, ready) = (number, number, number) }
}

extension World {
    var isArchiveFailing: Bool { troubles && now < archive.failsUntil }

    func segment(_ number: UInt64, of log: Log) -> Archive.Segment {
        Archive.Segment(
            branch: wal.prefix(of: log, upTo: archive.start(of: number + 1)).branch, number: number)
    }

    /// I33: the first segment before `end` that a restore along this WAL would miss without an alarm.
    func firstHole(in log: Log, before end: LSN) -> UInt64? {
        (archive.number(of: WriteAheadLog.firstLSN)..<archive.number(of: end)).first {
            let wanted = segment($0, of: log)
            return !archive.stored.contains(wanted) && !archive.givenUp.contains(wanted)
        }
    }
}

extension PostgresModel {
    /// Postgres' own archiver, which runs as long as this primary does.
    func runArchiver() {
        guard world.options.archives, isWritable, let log = directory?.log, let files = directory?.files
        else { return }
        let written = world.archive.number(of: log.end)
        if !world.isArchiveFailing, !machine.doesStorageHang, files.ready < written {
            for number in files.ready..<written {
                world.archive.stored.insert(world.segment(number, of: log))
            }
            directory?.files.ready = written
        }
        world.schedule.add(after: .milliseconds(700), for: postmaster) { [self] in runArchiver() }
    }

    /// Moves the hold, and then recycles all that nothing keeps, as the harshest checkpoint would.
    func maintain(_ hold: ArchiveWALRetention?) {
        guard world.options.archives, server != nil, let log = directory?.log, var files = directory?.files
        else { return }
        let current = world.archive.number(of: world.wal.whole(log).end)
        switch hold {
        case .keep(let from):
            let goal = min(from.map(world.archive.number) ?? 0, current)
            files.hold = max(files.hold ?? files.oldest, goal)
        case .release: files.hold = nil
        case nil: break
        }
        files.oldest = max(files.oldest, min(files.hold ?? current, isInRecovery ? current : files.ready))
        directory?.files = files
    }
}

extension OrderLane {
    /// How many segments one round archives, so that a loss can come in the middle of the work.
    private static let segmentsPerRound: UInt64 = 5

    /// - Returns: nil when Postgres is no running primary.
    func archive(_ plan: ArchivePlan) -> ArchiveOutcome? {
        guard postgres.isWritable, let log = postgres.directory?.log, let files = postgres.directory?.files
        else { return nil }
        let own = world.archive.number(of: world.wal.branches[log.branch].start)
        var next = plan.from.map(world.archive.number) ?? files.hold ?? files.oldest
        world.archive.lastRound = next
        if plan.from == nil { excuseUnknown(before: min(own, files.copiedFrom), of: log) }
        let limit = min(own, next + Self.segmentsPerRound)
        var missing: String?
        while next < limit, !world.isArchiveFailing {
            let segment = world.segment(next, of: log)
            if next >= files.oldest || plan.siblings.contains(where: { serves($0, segment) }) {
                world.archive.stored.insert(segment)
            } else {
                missing = "segment \(next) is missing"
                giveUp(segment, files)
            }
            next += 1
        }
        let upTo = next < own ? next : files.ready
        let nextAt = next < own ? .zero : world.archive.start(of: upTo + 1)
        var outcome = ArchiveOutcome(upTo: world.archive.start(of: upTo), nextAt: nextAt)
        outcome.missing = missing
        if world.isArchiveFailing, upTo < world.archive.number(of: log.end) { outcome.failure = "it fails" }
        return outcome
    }

    private func serves(_ sibling: Upstream, _ segment: Archive.Segment) -> Bool {
        guard let other = world.machine(at: sibling.address), other.postgres.server?.phase == .standby,
            world.network.connects(machine.index, other.index, .replication),
            let theirs = other.postgres.directory, theirs.files.oldest <= segment.number
        else { return false }
        let whole = Log(branch: segment.branch, end: world.archive.start(of: segment.number + 1))
        return world.wal.contains(whole, in: theirs.log)
    }

    /// A member may lack a segment only because its data was cloned later.
    private func giveUp(_ segment: Archive.Segment, _ files: WALFiles) {
        guard !world.archive.stored.contains(segment), !world.archive.givenUp.contains(segment) else {
            return
        }
        guard segment.number < files.copiedFrom else {
            return world.fail("I33 archive", "\(machine.id) recycled segment \(segment.number) unarchived")
        }
        world.archive.givenUp.insert(segment)
    }

    /// When all agents have forgotten how far the archive is complete, a member can't know what it lacks
    /// from before its base backup. Only a look into the archive finds that gap.
    private func excuseUnknown(before end: UInt64, of log: Log) {
        let first = world.archive.number(of: WriteAheadLog.firstLSN)
        for number in first..<max(first, end) {
            let segment = world.segment(number, of: log)
            if !world.archive.stored.contains(segment) { world.archive.givenUp.insert(segment) }
        }
    }
}

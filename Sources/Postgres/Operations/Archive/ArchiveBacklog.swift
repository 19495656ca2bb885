internal import Platform
internal import Supervision

/// Brings the `InheritedWAL` into the archive, as far as one round gets.
struct ArchiveBacklog {
    let primary: ArchivingPrimary
    let own: OwnWAL.Survey
    let context: OperationContext
    var memory: ArchiveMemory

    /// The archive is complete up to here at most; nil when no inherited file is outstanding.
    private(set) var firstOpen: LSN?
    /// Another round would get further at once.
    private(set) var hasWorkLeft = false
    private var others: SiblingWAL
    private var failures: [String] = []
    private var missing: [String] = []
    private var differing: [String] = []

    /// A round gives up on an archive that has failed so often.
    private static let mostFailures = 3
    private static let siblingTimeout = Duration.seconds(60)
    private static let longestFileLimit = Duration.seconds(960)

    init(
        _ primary: ArchivingPrimary, _ own: OwnWAL.Survey, siblings: [Upstream], memory: ArchiveMemory,
        in context: OperationContext
    ) {
        (self.primary, self.own, self.context, self.memory) = (primary, own, context, memory)
        others = SiblingWAL(siblings, of: primary, in: context)
    }

    private var marks: ArchiveMarks { ArchiveMarks(context.wal) }
    private var inherited: InheritedWAL { primary.inherited }

    /// Nil with an `archive_library`.
    private var command: ArchiveCommand? {
        guard primary.subject.library.isEmpty else { return nil }
        return ArchiveCommand(text: primary.subject.command, context: context, limit: memory.fileLimit)
    }

    var failure: String? { failures.first }

    var gap: String? {
        func list(_ names: [String]) -> String {
            names.count == 1
                ? names[0] : "\(names.count) WAL files from \(names[0]) to \(names[names.count - 1])"
        }
        var parts: [String] = []
        if !missing.isEmpty {
            parts.append(
                "a restore may stop early at a gap in the archive, because no member has "
                    + "\(list(missing))")
        }
        if !differing.isEmpty {
            parts.append(
                "the archive already has a file of the same name, but with different content, for "
                    + "\(list(differing))")
        }
        return parts.isEmpty ? nil : parts.joined(separator: "; ") + ": take a new base backup"
    }

    mutating func work(from known: LSN?, until end: Deadline) throws {
        let start = known ?? localStart
        // Older history files are missing if the archive began later than they did. Where the archive can be
        // asked, that is cheap to repair.
        let canLook = command?.canLook == true
        let histories = inherited.histories.filter {
            $0.begin >= start || (canLook && Files.exists("\(context.wal.path)/\($0.name)"))
        }
        let files = histories + inherited.segments(from: start)
        try unblockArchiver(needing: Set(files.map(\.name)))
        var isTopArchived = true
        for file in files where !memory.settled.contains(file.name) {
            if end.isPast {
                hasWorkLeft = true
            } else if failures.count < Self.mostFailures, isTopArchived || file.kind != .placeholder,
                try settle(file)
            {
                memory.settled.insert(file.name)
                continue
            }
            if !inherited.includes(file.name) { isTopArchived = false }
            let begin = max(file.begin, start)
            firstOpen = min(firstOpen ?? begin, begin)
        }
    }

    /// Where to begin when no member knows how far the archive is complete.
    private var localStart: LSN {
        let bytes = inherited.segmentBytes
        let marked = own.ready.compactMap { WALNames.segment($0, segmentBytes: bytes) }
        let start = primary.held ?? inherited.oldest(in: context.wal)
        return marked.reduce(start) { min($0, LSN($1.number * bytes)) }
    }

    /// Takes from the archiver what it fails on and need not archive: marks that a rewind has copied or an
    /// earlier primary has left, for files that are in the archive already or on a dead branch.
    private mutating func unblockArchiver(needing needed: Set<String>) throws {
        guard let blocker = own.blocker else { return }
        for name in own.ready where inherited.includes(name) {
            let isSettled = memory.settled.contains(name)
            let isOther = !needed.contains(name)
            // A `.partial` segment or a backup label is kept for as long as the archive is known to lack it.
            if isOther, name.utf8.count > 24, name == blocker, let command, command.canLook,
                case .failed = try attempt({ try command.archive(name) })
            {
                continue
            }
            if isSettled || (isOther && (name.utf8.count <= 24 || name == blocker)) {
                try marks.markDone(name)
            }
        }
    }

    /// - Returns: whether the file is in the archive now, or is reported.
    private mutating func settle(_ file: InheritedWAL.File) throws -> Bool {
        let name = file.name
        let canLook = command?.canLook == true
        if marks.isReady(name) {
            guard own.blocker == name || (own.blocker != nil && canLook), inherited.includes(name) else {
                memory.awaited.insert(name)
                return false
            }
            memory.awaited.remove(name)
            // The mark keeps the file from being removed, so it stays while the archive is known to lack it.
            if !canLook { try marks.markDone(name) }
        } else if memory.awaited.contains(name) || (!inherited.includes(name) && !canLook) {
            return true
        }
        switch memory.standing(of: name, archived: own.firstUnarchived) {
        case .known: return true
        case .undecided: return false
        case .toOffer: return try offer(file)
        }
    }

    private mutating func offer(_ file: InheritedWAL.File) throws -> Bool {
        let (name, path) = (file.name, "\(context.wal.path)/\(file.name)")
        guard try Files.exists(path) || (file.kind == .segment && others.fetch(name)) else {
            return giveUp(on: file)
        }
        // A failing archiver takes nothing, and a refusal during an outage says nothing.
        if own.failure != nil, command?.canLook != true { return false }
        let (command, archiver, limit) = (command, primary.archiver, memory.fileLimit)
        let verdict = try attempt {
            try command?.archive(name, isPlaceholder: file.kind == .placeholder)
                ?? archiver.archive(name, within: limit)
        }
        // Postgres may have recycled the file while it was being read.
        guard Files.exists(path) else {
            hasWorkLeft = true
            return false
        }
        switch verdict {
        case .archived: break
        case .differs: differing.append(name)
        case .refused:
            memory.noteRefusal(of: name, writing: try currentSegment())
            return false
        case .failed(let reason):
            failures.append("\(name) can't be archived: \(reason)")
            return false
        }
        try marks.markDone(name)
        return true
    }

    /// - Returns: false while another member may still bring the file.
    private mutating func giveUp(on file: InheritedWAL.File) -> Bool {
        let end = memory.siblingsAwaitedUntil ?? Deadline.after(Self.siblingTimeout)
        memory.siblingsAwaitedUntil = end
        guard file.kind != .segment || others.siblings.isEmpty || end.isPast else {
            hasWorkLeft = true
            return false
        }
        missing.append(file.name)
        return true
    }

    private mutating func attempt(_ archive: () throws -> ArchiveVerdict) throws -> ArchiveVerdict {
        do { return try archive() } catch is ArchiveCommand.TimedOut {
            defer { memory.fileLimit = min(memory.fileLimit * 2, Self.longestFileLimit) }
            return .failed("the archive did not answer within \(memory.fileLimit)")
        }
    }

    private func currentSegment() throws -> UInt64 {
        let answer = try primary.archiver.session.query(
            "select pg_current_wal_flush_lsn()", until: context.deadline)
        return answer.value.flatMap { LSN($0) }.map { $0.bytes / inherited.segmentBytes } ?? .max
    }
}

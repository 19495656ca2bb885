internal import Platform
internal import Supervision

/// Archives the WAL files that this primary inherited from former primaries (`InheritedWAL`). Postgres itself
/// archives only the WAL that it wrote as a primary, so these files could otherwise leave a gap in the
/// archive.
///
/// One value does the work of one *round*, which is one run of the periodic job `ArchiveMaintenanceRun`. A
/// *mark* is a `.ready` or `.done` file in `pg_wal/archive_status`.
struct ArchiveBacklog {
    let primary: PrimaryArchiveSnapshot
    let own: ArchiverProgressCheck.ArchiverStatus
    let context: OperationContext
    var memory: ArchiveRunState

    /// The LSN at which the earliest inherited file that is still unarchived begins. The archive is complete
    /// up to this LSN at most. The value is nil when no inherited file is outstanding.
    private(set) var firstUnarchivedLSN: LSN?
    /// Whether this round left work that another round could continue immediately.
    private(set) var hasWorkLeft = false
    private var others: PeerWALFetcher
    private var failures: [String] = []
    private var missing: [String] = []
    private var differing: [String] = []

    /// After this number of failures to archive a file, the round attempts no further files.
    private static let mostFailures = 3
    private static let siblingTimeout = Duration.seconds(60)
    private static let longestFileLimit = Duration.seconds(960)

    init(
        _ primary: PrimaryArchiveSnapshot, _ own: ArchiverProgressCheck.ArchiverStatus, siblings: [Upstream],
        memory: ArchiveRunState,
        in context: OperationContext
    ) {
        (self.primary, self.own, self.context, self.memory) = (primary, own, context, memory)
        others = PeerWALFetcher(siblings, of: primary, in: context)
    }

    private var marks: ArchiveStatusFiles { ArchiveStatusFiles(context.wal) }
    private var inherited: InheritedWAL { primary.inherited }

    /// The runner for the primary's `archive_command`; nil if Postgres archives with an `archive_library`
    /// instead.
    private var command: ArchiveCommand? {
        guard primary.subject.library.isEmpty else { return nil }
        return ArchiveCommand(text: primary.subject.command, context: context, limit: memory.fileLimit)
    }

    var failure: String? { failures.first }

    /// A message for the operator about inherited files that no member has, or that the archive holds with
    /// different content; nil if this round found no such file.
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

    /// Archives the inherited history files and segments, and begins no further file after the deadline
    /// `end`.
    ///
    /// - Parameter known: The LSN up to which the archive is known to be complete; nil if no member knows.
    mutating func work(from known: LSN?, until end: Deadline) throws {
        let start = known ?? localStart
        // The archive lacks older history files if archiving was turned on after they were written. If the
        // command lets the agent check what the archive has, it is cheap to archive those files too.
        let canLook = command?.canInspectArchive == true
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
            firstUnarchivedLSN = min(firstUnarchivedLSN ?? begin, begin)
        }
    }

    /// The LSN at which the work begins when no member knows how far the archive is complete. It is the start
    /// of the WAL that this member retains, or of an earlier segment that is marked `.ready`.
    private var localStart: LSN {
        let bytes = inherited.segmentBytes
        let marked = own.ready.compactMap { WALNames.segment($0, segmentBytes: bytes) }
        let start = primary.held ?? inherited.oldest(in: context.wal)
        return marked.reduce(start) { min($0, LSN($1.number * bytes)) }
    }

    /// Unblocks Postgres' archiver when it keeps failing on a file of another timeline, because the archiver
    /// never skips a file. This function marks as `.done` the files that need no archiving: they are in the
    /// archive already, or belong to an abandoned timeline. Their `.ready` marks were copied by a rewind, or
    /// were left by an earlier primary.
    private mutating func unblockArchiver(needing needed: Set<String>) throws {
        guard let blocker = own.blocker else { return }
        for name in own.ready where inherited.includes(name) {
            let isSettled = memory.settled.contains(name)
            let isOther = !needed.contains(name)
            // A `.partial` segment or a backup label has a name longer than 24 characters. Such a file keeps
            // its `.ready` mark for as long as the archive is known to lack the file.
            if isOther, name.utf8.count > 24, name == blocker, let command, command.canInspectArchive,
                case .failed = try attempt({ try command.archive(name) })
            {
                continue
            }
            if isSettled || (isOther && (name.utf8.count <= 24 || name == blocker)) {
                try marks.markDone(name)
            }
        }
    }

    /// Archives one inherited file, unless it is archived already or is left to Postgres' archiver.
    ///
    /// - Returns: Whether the file needs no more work, because it is in the archive now or is reported as a
    ///   gap.
    private mutating func settle(_ file: InheritedWAL.File) throws -> Bool {
        let name = file.name
        let canLook = command?.canInspectArchive == true
        if marks.isReady(name) {
            guard own.blocker == name || (own.blocker != nil && canLook), inherited.includes(name) else {
                memory.awaited.insert(name)
                return false
            }
            memory.awaited.remove(name)
            // The `.ready` mark keeps Postgres from removing the file. So if the agent can check what the
            // archive has, the mark stays until the file is archived.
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
        // While Postgres' archiver is failing, it would not process this file. A refusal by the command
        // during such an outage would not show whether the archive has the file either.
        if own.failure != nil, command?.canInspectArchive != true { return false }
        let (command, archiver, limit) = (command, primary.archiver, memory.fileLimit)
        let verdict = try attempt {
            try command?.archive(name, isPlaceholder: file.kind == .placeholder)
                ?? archiver.archive(name, within: limit)
        }
        // Postgres may have recycled the file while it was being archived, so the result can't be trusted.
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

    /// Records a file that neither this member nor another member has as a gap in the archive.
    ///
    /// - Returns: False, without recording the gap, while another member may still supply the file.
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

    private mutating func attempt(_ archive: () throws -> ArchiveAttemptResult) throws -> ArchiveAttemptResult
    {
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

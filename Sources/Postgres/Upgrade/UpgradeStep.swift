internal import Consensus
internal import Platform
internal import Supervision
internal import Synchronization

/// Performs one step of a major upgrade on this member (protocol: Major upgrade). A step that changes files
/// first reads the upgrade's progress from disk, because the decision to run the step may be based on an
/// outdated status report.
struct UpgradeStep {
    let plan: UpgradeStepPlan
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }
    private var files: UpgradeFiles { UpgradeFiles(instance: instance) }

    func run() throws {
        func alone(_ work: () throws -> Void) throws {
            try context.verified.cloneFiles.withLock { _ in try work() }
        }
        let conversion = PrimaryUpgradeSteps(plan: plan, context: context)
        switch plan.step {
        case .prepare: try alone(conversion.prepare)
        case .convert: try alone(conversion.convert)
        case .undo: try alone(conversion.undo)
        case .relink(let member): try alone { try relink(from: member) }
        case .install: try alone(install)
        case .tidy: try alone { if try files.record(of: plan) != nil { try files.discard() } }
        case .tend(let analyzes, let first, let second): try maintain(analyzes: analyzes, first, second)
        }
    }

    /// Builds a standby's data directory for the new version. It consists of the upgraded catalogs, fetched
    /// from `member`, and of hard links to the standby's own data files.
    private func relink(from member: MemberID) throws {
        if try files.record(of: plan)?.stage.system != nil { return }
        try context.requireStopped("linking the files")
        let control = try ControlData.read(instance)
        var record = try files.begin(plan, on: control, needing: ["postgres", "pg_controldata"])
        try CatalogArchive(files: files, major: plan.programs.major).unpack(on: control) {
            try fetch($0, from: member)
        }
        // Create `standby.signal` immediately, so that this data can't start as a primary even if a later
        // step fails.
        try Files.replaceDurably(files.newData + "/standby.signal", [])
        var new = instance
        new.binDirectory = record.programs
        let converted = try ControlData.read(new, directory: files.newData)
        // The new control file comes from the primary, but the table files are this member's own. So the
        // properties in the old and the new control file must match.
        if let difference = control.properties.differences(from: converted.properties).first {
            throw PermanentFailure(difference.text(on: "this member", and: member.name))
        }
        record.stage.system = converted.systemIdentifier
        try Files.removeTree(files.catalogArchive)
        try files.flush()
        try files.advance(&record, to: .relinked)
    }

    private func fetch(_ name: String, from member: MemberID) throws {
        let doing = "fetching \(name) from \(member)"
        guard let source = context.catalogArchives else {
            throw PostgresError.refused(doing, "there is no connection to that member's agent")
        }
        var offset: UInt64 = 0
        while true {
            try context.cancellation.check(doing)
            let piece = try source(member, CatalogArchivePiece(upgrade: plan.id, name: name, offset: offset))
            _ = try Files.append("\(files.catalogArchive)/\(name)", piece)
            if piece.count < CatalogArchivePiece.bytes { return }
            offset += UInt64(piece.count)
            if offset.isMultiple(of: 4 << 20) {
                context.tell(.progress("\(offset.byteSize) of \(name) fetched"))
            }
        }
    }

    /// Replaces the old version's files in the data directory with those of the new version. Only Postgres'
    /// own files are exchanged: configuration files, certificates and a symbolic link for `pg_wal` stay in
    /// place. If an earlier call was interrupted, this call continues its work.
    private func install() throws {
        let doing = "changing to PostgreSQL \(plan.programs.major)"
        guard var record = try files.record(of: plan), record.stage.system != nil else {
            throw PostgresError.refused(doing, "\(files.newData) is not complete")
        }
        if record.stage.step == .installed { return }
        try context.requireStopped(doing)
        try files.advance(&record, to: .installing)
        try UnconnectableStandby(instance: instance).forget()
        let previous = PreviousDataDirectory(instance: instance)
        try previous.finishMovingDataAside()
        if try !Files.isPresent(instance.previousDirectory) { try previous.moveDataAside() }
        try Files.removeDurably(instance.data("global/pg_control.old"))
        try PostgresFiles.move(from: files.newData, to: instance.dataDirectory)
        try instance.changeVersion(to: record.stage.major, programs: record.programs)
        try Files.removeDurably(instance.tornMarker)
        context.verified.forgetData()
        DamageRecord.change(instance) { $0.filesWereRenamed() }
        try files.advance(&record, to: .installed)
    }

    /// Runs `pgbackrest stanza-upgrade`, which registers the new Postgres version in a backup repository. WAL
    /// archiving fails until that is done. Each failing push holds pgBackRest's lock for a moment, so the
    /// command is retried while the lock is held.
    private func upgradeStanza(_ rank: RepositoryOrdinal, _ policy: BackupPolicy?) throws {
        guard let policy else { return }
        let tool = PgBackRest(instance, stanza: policy.repository.stanza, rank: rank)
        let (lockIsHeld, deadline) = (Int32(50), Deadline.after(.seconds(10)))
        while true {
            do throws(BackupError) {
                try tool.run(
                    [PgBackRest.shortTimeoutOption, "--no-online", "stanza-upgrade"], within: .seconds(120),
                    isWanted: { !context.cancellation.isCancelled })
                return
            } catch {
                if error.status != lockIsHeld || deadline.isPast { throw error }
            }
            Deadline.pause(.milliseconds(100))
        }
    }

    /// Does the primary's work after the upgrade: it updates the backup repositories and, if `analyzes` is
    /// true, gathers planner statistics. A repository's error is thrown only at the end, so that an
    /// unreachable repository does not prevent the statistics. A retry of this step does not gather the
    /// statistics again.
    private func maintain(analyzes: Bool, _ first: BackupPolicy?, _ second: BackupPolicy?) throws {
        let repository = Result {
            let other = Result { try upgradeStanza(.second, second) }
            try upgradeStanza(.first, first)
            try other.get()
        }
        if analyzes, context.verified.analyzedUpgrade != plan.id {
            try UpgradeStatistics(context: context).gather()
            context.verified.note(analyzedUpgrade: plan.id)
        }
        try repository.get()
    }
}

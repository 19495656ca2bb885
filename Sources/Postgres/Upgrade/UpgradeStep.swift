internal import Consensus
internal import Platform
internal import Supervision
internal import Synchronization

/// Carries out one step of a major upgrade (protocol: Major upgrade). Each step first reads how far the files
/// have got, because the report by which it was ordered may be outdated.
struct UpgradeStep {
    let plan: UpgradePlan
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }
    private var files: UpgradeFiles { UpgradeFiles(instance: instance) }

    func run() throws {
        func alone(_ work: () throws -> Void) throws {
            try context.verified.cloneFiles.withLock { _ in try work() }
        }
        let conversion = Conversion(plan: plan, context: context)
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

    private func relink(from member: MemberID) throws {
        if try files.record(of: plan)?.stage.system != nil { return }
        try context.requireStopped("linking the files")
        let control = try ControlData.read(instance)
        var record = try files.begin(plan, on: control, needing: ["postgres", "pg_controldata"])
        try CatalogArchive(files: files, major: plan.programs.major).unpack(on: control) {
            try fetch($0, from: member)
        }
        // Whatever happens from here on, this data cannot start as a primary.
        try Files.replaceDurably(files.newData + "/standby.signal", [])
        var new = instance
        new.binDirectory = record.programs
        let converted = try ControlData.read(new, directory: files.newData)
        // The control file is the primary's, and the tables are this member's own.
        if let difference = control.properties.differences(from: converted.properties).first {
            throw Impossible(difference.text(on: "this member", and: member.name))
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

    /// Only Postgres' own files are exchanged: settings, certificates and the link to the WAL stay. An
    /// interrupted installation is continued.
    private func install() throws {
        let doing = "changing to PostgreSQL \(plan.programs.major)"
        guard var record = try files.record(of: plan), record.stage.system != nil else {
            throw PostgresError.refused(doing, "\(files.newData) is not complete")
        }
        if record.stage.step == .installed { return }
        try context.requireStopped(doing)
        try files.advance(&record, to: .installing)
        try ClosedStandby(instance: instance).forget()
        let previous = PreviousData(instance: instance)
        try previous.finishTaking()
        if !Files.exists(instance.previousDirectory) { try previous.take() }
        try Files.removeDurably(instance.data("global/pg_control.old"))
        try PostgresFiles.move(from: files.newData, to: instance.dataDirectory)
        try instance.changeVersion(to: record.stage.major, programs: record.programs)
        try Files.removeDurably(instance.tornMarker)
        context.verified.forgetData()
        DamageRecord.change(instance) { $0.filesWereRenamed() }
        try files.advance(&record, to: .installed)
    }

    /// The pushes of WAL fail until this is done, and each holds pgBackRest's lock for a moment.
    private func tell(_ rank: RepositoryRank, _ policy: BackupPolicy?) throws {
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

    /// A repository that can't be reached does not delay the statistics, and they are gathered once.
    private func maintain(analyzes: Bool, _ first: BackupPolicy?, _ second: BackupPolicy?) throws {
        let repository = Result {
            let other = Result { try tell(.second, second) }
            try tell(.first, first)
            try other.get()
        }
        if analyzes, context.verified.analyzedUpgrade != plan.id {
            try UpgradeStatistics(context: context).gather()
            context.verified.note(analyzedUpgrade: plan.id)
        }
        try repository.get()
    }
}

internal import Config
internal import Platform
internal import Supervision

/// Performs the primary's steps of a major upgrade: the preparation, the run of `pg_upgrade --link`, and
/// undoing that run if the upgrade is abandoned.
struct PrimaryUpgradeSteps {
    let plan: UpgradeStepPlan
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }
    private var files: UpgradeFiles { UpgradeFiles(instance: instance) }
    private var roleFile: String { files.place.directory + "/role" }
    /// The path of the file that lists the indexes whose rebuild the agent tracks after the upgrade. Each
    /// line has the format of `UpgradeOutput.watchedIndex`.
    private var watchedIndexesFile: String { files.place.directory + "/watched-indexes" }

    /// Creates the empty data directory of the new version, and does all other work that is possible while
    /// the primary is still running. It ends with a checkpoint, so that the following shutdown is short.
    func prepare() throws {
        if try files.record(of: plan)?.stage.step == .prepared { return }
        let control = try ControlData.read(instance)
        var record = try files.begin(plan, on: control, needing: UpgradeCheck.programs)
        let source = try OldClusterProperties(of: instance, upgradingTo: plan.programs.major)
        if let obstacle = source.refusals.first(where: { $0.severity == .alarm }) {
            throw PostgresError.refused(obstacle.text, obstacle.remedy ?? "")
        }
        let settings = source.neededSettings + source.recordedSettings + ScratchCluster.quietSettings
        let hasGroupAccess = try Files.mode(of: instance.dataDirectory) & 0o040 != 0
        try newCluster(record, as: source.bootstrapSuperuserName).initialize(
            like: source, settings: settings,
            ["--wal-segsize=\(control.segmentBytes >> 20)"] + (hasGroupAccess ? ["--allow-group-access"] : [])
        )
        try writeOldSettings(settings + source.archiveMode)
        try Files.replaceDurably(roleFile, Array(source.bootstrapSuperuserName.utf8))
        if source.archives { try Files.replaceDurably(files.archiveMarker, []) }
        try recordStateBeforeUpgrade()
        try FunctionMaintenance.exposeForUpgrade(instance)
        try PrepareStop(successor: nil).run(in: context)
        try files.advance(&record, to: .prepared)
    }

    /// Records the collation versions and the old major version in the database. After the upgrade, the
    /// readiness checks use these records to find indexes to rebuild and extensions to update.
    private func recordStateBeforeUpgrade() throws {
        let session = try context.openSession()
        var check = CollationCheck()
        // If the survey finds a collation change in one database, the databases that it visited earlier must
        // be checked again. So an incomplete survey is run a second time.
        if try check.survey(session, at: instance, until: .never) != nil,
            let gap = try check.survey(session, at: instance, until: .never)
        {
            throw PostgresError.refused("recording the collations", gap)
        }
        let deadline = Deadline.after(OldClusterProperties.queryTimeout)
        if try RoleSetting.upgradedFrom.read(by: session, until: deadline) == nil {
            try RoleSetting.upgradedFrom.write("\(session.version.major)", by: session, until: deadline)
        }
        let watched = try instance.databases(session, until: deadline).flatMap { database in
            let session = try Connection.open(
                instance.localParameters, inOneOf: [database.name], until: .after(.seconds(15)))
            return try CollationCatalog(session, timeout: OldClusterProperties.queryTimeout)
                .indexesThatRelyOnCase().map { UpgradeOutput.watchedIndex($0, in: database.name) + "\n" }
        }
        try Files.replaceDurably(watchedIndexesFile, Array(watched.joined().utf8))
    }

    private func keep(_ output: UpgradeOutput) throws {
        let notes = UpgradeNotes(instance, major: plan.programs.major)
        try files.keep(warnings: try output.keep(in: notes))
        // The file is missing if an agent of an earlier Matriarch release prepared this upgrade.
        let watched =
            try Files.isPresent(watchedIndexesFile)
            ? try Files.readText(watchedIndexesFile, limit: 1 << 30) : ""
        let indexes = Set(watched.split(separator: "\n").map(String.init))
        try notes.leaveToOperator(output.unwatchedWarnings(watchedIndexes: indexes))
    }

    /// Writes the configuration with which pg_upgrade starts the old server. That server trusts connections
    /// on its private socket, waits for no standby, and keeps WAL that is not archived. Of the member's usual
    /// configuration files, it reads only `postgresql.auto.conf`.
    private func writeOldSettings(_ settings: [SettingLine]) throws {
        let directory = files.oldSettings
        try Files.makeDirectory(directory)
        let all = [SettingLine("data_directory", instance.dataDirectory)] + settings
        try Files.replaceDurably(directory + "/postgresql.conf", SettingLine.text(of: all))
        try Files.replaceDurably(directory + "/pg_hba.conf", Array("local all all trust\n".utf8))
        try Files.replaceDurably(directory + "/pg_ident.conf", [])
    }

    private func newCluster(_ record: UpgradeFiles.ProgressRecord, as role: String) throws -> ScratchCluster {
        try ScratchCluster("new", in: files.place, programs: record.programs, port: instance.port, role: role)
    }

    func convert() throws {
        let doing = "running pg_upgrade"
        guard var record = try files.record(of: plan), record.stage.step == .prepared else {
            if try files.record(of: plan)?.stage.step == .converted { return }
            throw PostgresError.refused(
                "the upgrade can't continue",
                "the progress record in \(files.place.directory) is missing, or does not say that this "
                    + "upgrade is ready for pg_upgrade. Check `matriarch status`")
        }
        try context.requireStopped(doing)
        // A clean shutdown completes the last WAL segment and runs the archiver once more. So a file that is
        // still marked `.ready` could not be archived, and the upgrade would lose that WAL.
        if try Files.isPresent(files.archiveMarker),
            let name = try ArchiveStatusFiles(context.wal).ready().first
        {
            throw PostgresError.refused(
                "the WAL starting at \(name) is not archived", "fix WAL archiving, then run the upgrade again"
            )
        }
        let control = try ControlData.read(instance)
        let new = try newCluster(record, as: Files.readText(roleFile))
        try files.advance(&record, to: .converting)
        switch try new.upgrade(from: files.oldSettings, of: instance, context.cancellation) {
        case .failed(let failure): throw PostgresError.refused("pg_upgrade fails", failure)
        case .succeeded(let output): try keep(output)
        }
        record.stage.system = try ControlData.read(new.instance).systemIdentifier
        try CatalogArchive(files: files, major: plan.programs.major).pack(after: control)
        try files.flush()
        try files.advance(&record, to: .converted)
    }

    /// Makes the old data directory usable again after pg_upgrade has run, fully or in part. This is safe as
    /// long as the new version has served no client, because the hard-linked files that both versions share
    /// are then unchanged.
    func undo() throws {
        guard var record = try files.record(of: plan), record.stage.step.barsOldData else { return }
        try files.place.endProcesses()
        try ScratchDirectory.endServer(in: instance.dataDirectory)
        let control = instance.data("global/pg_control")
        if try !Files.isPresent(control) { try Files.renameDurably(control + ".old", to: control) }
        record.stage.system = nil
        try files.advance(&record, to: .begun)
    }
}

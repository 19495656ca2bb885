internal import Config
internal import Platform
internal import Supervision

/// The primary's part of a major upgrade: `pg_upgrade --link`, what comes before it, and the way back.
struct Conversion {
    let plan: UpgradePlan
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }
    private var files: UpgradeFiles { UpgradeFiles(instance: instance) }
    private var roleFile: String { files.place.directory + "/role" }
    /// Has a line for each `UpgradeOutput.watchedIndex`.
    private var watchedIndexesFile: String { files.place.directory + "/watched-indexes" }

    /// Runs beside the running primary. The checkpoint at its end keeps the stop short.
    func prepare() throws {
        if try files.record(of: plan)?.stage.step == .prepared { return }
        let control = try ControlData.read(instance)
        var record = try files.begin(plan, on: control, needing: UpgradeCheck.programs)
        let source = try UpgradeSource(of: instance, upgradingTo: plan.programs.major)
        if let obstacle = source.refusals.first(where: { $0.severity == .alarm }) {
            throw PostgresError.refused(obstacle.text, obstacle.remedy ?? "")
        }
        let settings = source.neededSettings + source.recordedSettings + ScratchCluster.quietSettings
        let hasGroupAccess = try Files.mode(of: instance.dataDirectory) & 0o040 != 0
        try newCluster(record, as: source.firstRole).initialize(
            like: source, settings: settings,
            ["--wal-segsize=\(control.segmentBytes >> 20)"] + (hasGroupAccess ? ["--allow-group-access"] : [])
        )
        try writeOldSettings(settings + source.archiveMode)
        try Files.replaceDurably(roleFile, Array(source.firstRole.utf8))
        if source.archives { try Files.replaceDurably(files.archiveMarker, []) }
        try recordStateBeforeUpgrade()
        try FunctionUpkeep.exposeForUpgrade(instance)
        try PrepareStop(successor: nil).run(in: context)
        try files.advance(&record, to: .prepared)
    }

    /// Stores in the data what the readiness probe needs in order to find the work that the upgrade leaves.
    private func recordStateBeforeUpgrade() throws {
        let session = try context.openSession()
        var check = CollationCheck()
        // A change that is found in one database makes those that were visited before due again.
        if try check.survey(session, at: instance, until: .never) != nil,
            let gap = try check.survey(session, at: instance, until: .never)
        {
            throw PostgresError.refused("recording the collations", gap)
        }
        let deadline = Deadline.after(UpgradeSource.queryTimeout)
        if try RoleSetting.upgradedFrom.read(by: session, until: deadline) == nil {
            try RoleSetting.upgradedFrom.write("\(session.version.major)", by: session, until: deadline)
        }
        let watched = try instance.databases(session, until: deadline).flatMap { database in
            let session = try Connection.open(
                instance.localParameters, inOneOf: [database.name], until: .after(.seconds(15)))
            return try CollationCatalog(session, timeout: UpgradeSource.queryTimeout)
                .indexesThatRelyOnCase().map { UpgradeOutput.watchedIndex($0, in: database.name) + "\n" }
        }
        try Files.replaceDurably(watchedIndexesFile, Array(watched.joined().utf8))
    }

    private func keep(_ output: UpgradeOutput) throws {
        let notes = UpgradeNotes(instance, major: plan.programs.major)
        try files.keep(warnings: try output.keep(in: notes))
        // An agent of an earlier release may have prepared this upgrade.
        let watched =
            Files.exists(watchedIndexesFile) ? try Files.readText(watchedIndexesFile, limit: 1 << 30) : ""
        let indexes = Set(watched.split(separator: "\n").map(String.init))
        try notes.leaveToOperator(output.unwatchedWarnings(watchedIndexes: indexes))
    }

    /// Of the member's own settings the old server reads only `postgresql.auto.conf`. It trusts its private
    /// socket, waits for no standby, and keeps the WAL that is not archived.
    private func writeOldSettings(_ settings: [SettingLine]) throws {
        let directory = files.oldSettings
        try Files.makeDirectory(directory)
        let all = [SettingLine("data_directory", instance.dataDirectory)] + settings
        try Files.replaceDurably(directory + "/postgresql.conf", SettingLine.text(of: all))
        try Files.replaceDurably(directory + "/pg_hba.conf", Array("local all all trust\n".utf8))
        try Files.replaceDurably(directory + "/pg_ident.conf", [])
    }

    private func newCluster(_ record: UpgradeFiles.Record, as role: String) throws -> ScratchCluster {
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
        // A clean stop ends the last segment and runs the archiver once more.
        if Files.exists(files.archiveMarker), let name = try ArchiveMarks(context.wal).ready().first {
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

    /// The files that both versions share are unchanged as long as the new version has served no client.
    func undo() throws {
        guard var record = try files.record(of: plan), record.stage.step.barsOldData else { return }
        try files.place.endProcesses()
        try ScratchPlace.endServer(in: instance.dataDirectory)
        let control = instance.data("global/pg_control")
        if !Files.exists(control) { try Files.renameDurably(control + ".old", to: control) }
        record.stage.system = nil
        try files.advance(&record, to: .begun)
    }
}

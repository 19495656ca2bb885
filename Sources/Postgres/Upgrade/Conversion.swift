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
    /// Exists if the old version archives its WAL.
    private var archiveMarker: String { files.place.directory + "/archives" }

    /// Runs beside the running primary. The checkpoint at its end keeps the stop short.
    func prepare() throws {
        if try files.record(of: plan)?.stage.step == .prepared { return }
        let control = try ControlData.read(instance)
        var record = try files.begin(plan, on: control, needing: UpgradeCheck.programs)
        let source = try UpgradeSource(of: instance)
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
        if source.archives { try Files.replaceDurably(archiveMarker, []) }
        try PrepareStop(successor: nil).run(in: context)
        try files.advance(&record, to: .prepared)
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
            throw PostgresError.refused(doing, "\(files.place.directory) is not as it was prepared")
        }
        try context.requireStopped(doing)
        // A clean stop ends the last segment and runs the archiver once more.
        if Files.exists(archiveMarker), let name = try ArchiveMarks(context.wal).ready().first {
            throw PostgresError.refused(
                "the WAL from \(name) on is not archived", "repair the archive, and upgrade again")
        }
        let control = try ControlData.read(instance)
        let new = try newCluster(record, as: Files.readText(roleFile))
        try files.advance(&record, to: .converting)
        let failure = try new.upgrade(from: files.oldSettings, of: instance, context.cancellation)
        if let failure { throw PostgresError.refused("pg_upgrade fails", failure) }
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

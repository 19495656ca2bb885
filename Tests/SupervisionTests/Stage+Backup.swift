import TestSupport

@testable import Supervision

/// The words of the scripts about backups and the archive.
extension Stage {
    func archiveOutcome(_ command: ScriptCommand) -> ArchiveOutcome? {
        guard let upTo = command["up-to"].flatMap({ LSN($0) }) else { return nil }
        var outcome = ArchiveOutcome(upTo: upTo, nextAt: command["next"].flatMap { LSN($0) } ?? .zero)
        (outcome.failure, outcome.missing) = (command["fails"].map(spaced), command["missing"].map(spaced))
        return outcome
    }

    func backupChange(_ command: ScriptCommand) -> BackupChange {
        if let location = command["found"] {
            var record = RepositorySummary()
            record.newest = command["newest"].map { RepositorySummary.Backup(label: $0, ended: 1) }
            (record.gap, record.failure) = (command["gap"].map(spaced), command["fails"].map(spaced))
            record.overdue = command["overdue"].map(spaced)
            return .found(record, repository: location)
        }
        if let location = command["verified"] {
            let test = BackupVerification(
                ended: 1, member: "b", backup: "F1", target: LSN(0x900), failure: command["fails"].map(spaced)
            )
            return .verified(test, repository: location)
        }
        let repository = command["to"].map { BackupRepository(location: $0, stanza: "herd") }
        return .policy(repository.map { BackupPolicy(repository: $0, schedule: BackupSchedule()) })
    }
}

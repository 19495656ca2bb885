public import Supervision

/// Tracks broken backups: backups in which a restore test found missing or damaged files. pgBackRest keeps
/// listing a backup whatever has happened to its files, so only a restore test can detect this.
extension BackupCatalog {
    /// The maximum number of broken backups that are listed in a `RepositorySummary`.
    private static let mostBroken = 64

    /// Whether the next backup must be a full one, because the last backup is broken and no backup may build
    /// on it.
    public var needsFull: Bool { backups.last?.isBroken == true }

    var brokenLabels: [String]? {
        let labels = backups.filter { $0.isBroken == true }.map(\.label)
        return labels.isEmpty ? nil : labels.suffix(Self.mostBroken)
    }

    /// Marks the backups with the given labels as broken, and also every backup that needs their files.
    mutating func markBroken(_ labels: [String]) {
        for (index, backup) in backups.enumerated()
        where needs(of: backup.label).contains(where: labels.contains) {
            backups[index].isBroken = true
        }
    }

    /// Updates which backups are marked as broken from the result of the last restore test. That result may
    /// not be recorded in the repository yet.
    public mutating func handleRestoreTestResult(_ test: BackupVerification?) {
        if let broken = test?.broken { return markBroken([broken]) }
        guard let restored = test?.backup, test?.failure == nil else { return }
        for index in backups.indices where needs(of: restored).contains(backups[index].label) {
            backups[index].isBroken = nil
        }
    }

    private func needs(of label: String) -> [String] { [label] + (references[label] ?? []) }
}

public import Supervision

/// A repository lists a backup whatever has become of its files. Only a restore test shows that.
extension BackupCatalog {
    /// A record names no more.
    private static let mostBroken = 64

    /// No backup may build on the last one.
    public var needsFull: Bool { backups.last?.isBroken == true }

    var brokenLabels: [String]? {
        let labels = backups.filter { $0.isBroken == true }.map(\.label)
        return labels.isEmpty ? nil : labels.suffix(Self.mostBroken)
    }

    /// Marks these backups, and all that need their files.
    mutating func markBroken(_ labels: [String]) {
        for (index, backup) in backups.enumerated()
        where needs(of: backup.label).contains(where: labels.contains) {
            backups[index].isBroken = true
        }
    }

    /// Takes the result of the last restore test, which the repository may not know yet.
    public mutating func take(_ test: BackupVerification?) {
        if let broken = test?.broken { return markBroken([broken]) }
        guard let restored = test?.backup, test?.failure == nil else { return }
        for index in backups.indices where needs(of: restored).contains(backups[index].label) {
            backups[index].isBroken = nil
        }
    }

    private func needs(of label: String) -> [String] { [label] + (references[label] ?? []) }
}

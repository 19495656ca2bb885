internal import Platform
internal import Supervision

/// The directory in which a member keeps what a successful pg_upgrade has said and written, and the warnings
/// that only the operator can deal with (docs/internals/upgrade.md: What remains after an upgrade).
struct UpgradeNotes {
    /// Nil where the member keeps no logs.
    let directory: String?

    init(_ member: PostgresInstance, major: Int, isRehearsal: Bool = false) {
        directory = member.logDirectory.map {
            "\($0)/upgrade-to-\(major)" + (isRehearsal ? "-rehearsal" : "")
        }
    }

    private static let openWarnings = "to-check.txt"

    /// Drops what an earlier attempt has left.
    func begin() throws {
        guard let directory else { return }
        try Files.removeTree(directory)
    }

    /// - Returns: the path of the kept file.
    @discardableResult
    func keep(_ text: String, as name: String) throws -> String {
        guard let directory else { return name }
        try Files.makeDirectories(directory, mode: 0o700)
        try Files.replaceDurably("\(directory)/\(name)", Array(text.utf8))
        return "\(directory)/\(name)"
    }

    /// Makes the warnings a problem in the status, until the operator removes their file.
    func leaveToOperator(_ warnings: [String]) throws {
        guard let directory, !warnings.isEmpty else { return }
        let path = "\(directory)/\(Self.openWarnings)"
        let before = Files.exists(path) ? try Files.readText(path, limit: 64 << 20) : ""
        let new = warnings.filter { !before.contains($0) }
        try keep(before + new.map { $0 + "\n" }.joined(), as: Self.openWarnings)
    }

    var remainingWork: RemainingWork? {
        guard let path = directory.map({ "\($0)/\(Self.openWarnings)" }), Files.exists(path) else {
            return nil
        }
        let beginning = (try? Files.read(path, at: 0, count: 800)).map { String(decoding: $0, as: UTF8.self) }
        return RemainingWork(
            .upgradeWarnings,
            "the major upgrade left warnings that you should check: "
                + (beginning ?? "").split(separator: "\n").joined(separator: " "),
            remedy: "read \(path) on that member, and remove the file when you have dealt with every warning")
    }
}

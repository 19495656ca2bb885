internal import Platform
internal import Supervision

/// Manages the directory in which a member saves the output and the report files of a successful pg_upgrade.
/// The directory also holds the warnings that only the operator can resolve (docs/internals/upgrade.md: What
/// remains after an upgrade).
struct UpgradeNotes {
    /// The path of the directory; nil if the member has no log directory, in which case nothing is saved.
    let directory: String?

    init(_ member: PostgresInstance, major: Int, isRehearsal: Bool = false) {
        directory = member.logDirectory.map {
            "\($0)/upgrade-to-\(major)" + (isRehearsal ? "-rehearsal" : "")
        }
    }

    private static let openWarnings = "to-check.txt"

    /// Removes the files that an earlier attempt at the same upgrade has left.
    func begin() throws {
        guard let directory else { return }
        try Files.removeTree(directory)
    }

    /// Saves `text` in the directory, in a file called `name`.
    ///
    /// - Returns: The path of the saved file, or just `name` if the member has no log directory.
    @discardableResult
    func keep(_ text: String, as name: String) throws -> String {
        guard let directory else { return name }
        try Files.makeDirectories(directory, mode: 0o700)
        try Files.replaceDurably("\(directory)/\(name)", Array(text.utf8))
        return "\(directory)/\(name)"
    }

    /// Appends the warnings to the file `to-check.txt`. `matriarch status` reports a problem until the
    /// operator removes that file.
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

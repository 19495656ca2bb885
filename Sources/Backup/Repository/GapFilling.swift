internal import Platform
public import Postgres

/// Copies what one repository has missed from the other (docs/internals/archive.md: Pushing WAL).
public struct GapFilling: Sendable {
    /// In bytes. A backup ends a longer gap sooner.
    static let longestGap: UInt64 = 1 << 30
    /// What both repositories lack is asked for at each reading.
    private static let mostGaps = 16
    private static let timeout = Duration.seconds(300)
    /// The status of `archive-get` for a file that the repository does not have.
    private static let isLacked: Int32 = 1

    private let tool: PgBackRest
    private let source: PgBackRest
    /// Backups skip this directory, and Postgres removes it at a start.
    private let directory: String

    public init(_ tool: PgBackRest, from source: PgBackRest, scratchName: String) {
        (self.tool, self.source) = (tool, source)
        directory = tool.instance.data("base/pgsql_tmp/pgsql_tmp-" + scratchName)
    }

    /// Blocks. A gap that stays is in the catalog, and so is reported.
    ///
    /// - Returns: whether the repository has got a file.
    public func fill(_ catalog: BackupCatalog, isWanted: () -> Bool) -> Bool {
        guard !catalog.lackedFiles.isEmpty else { return false }
        var count = 0
        do {
            try Files.makeDirectories(directory, mode: 0o700)
            for names in catalog.lackedFiles.suffix(Self.mostGaps) {
                for name in names {
                    guard try copy(name, isWanted) else { break }
                    count += 1
                }
            }
            try Files.removeTree(directory)
        } catch {
            Log.warning(
                "one backup repository may still have a gap in its WAL, because copying from the "
                    + "other repository failed. To see what can be restored, run `matriarch backup list`",
                [("error", "\(error)")])
        }
        if count > 0 {
            Log.notice(
                "WAL that was missing in one backup repository was copied from the other repository",
                [("files", "\(count)")])
        }
        return count > 0
    }

    private func copy(_ name: String, _ isWanted: () -> Bool) throws -> Bool {
        let (path, options) = ("\(directory)/\(name)", [PgBackRest.shortTimeoutOption, "--no-archive-async"])
        do throws(BackupError) {
            try source.run(options + ["archive-get", name, path], within: Self.timeout, isWanted: isWanted)
        } catch {
            guard error.status == Self.isLacked else { throw error }
            return false
        }
        let pushed = Result {
            try tool.run(options + ["archive-push", path], within: Self.timeout, isWanted: isWanted)
        }
        try Files.removeTree(path)
        _ = try pushed.get()
        return true
    }
}

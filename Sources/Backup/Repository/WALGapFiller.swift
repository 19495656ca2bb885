internal import Platform
public import Postgres

/// Copies WAL files that are missing in one of the cluster's two backup repositories from the other
/// repository (docs/internals/archive.md: Pushing WAL).
public struct WALGapFiller: Sendable {
    /// The size of the longest gap that is filled by copying, in bytes. For a longer gap, taking a new backup
    /// is faster.
    static let longestGap: UInt64 = 1 << 30
    /// The maximum number of gaps that one call of `fill` tries to fill. The limit is needed because a gap
    /// that both repositories have is tried again each time that the catalog is read.
    private static let mostGaps = 16
    private static let timeout = Duration.seconds(300)
    /// The exit status of `pgbackrest archive-get` when the repository does not have the requested file.
    private static let fileMissingExitStatus: Int32 = 1

    private let tool: PgBackRest
    private let source: PgBackRest
    /// The temporary directory for the copied files. It is below `pgsql_tmp`, so backups skip it and Postgres
    /// removes it at startup.
    private let directory: String

    public init(_ tool: PgBackRest, from source: PgBackRest, scratchName: String) {
        (self.tool, self.source) = (tool, source)
        directory = tool.instance.data("base/pgsql_tmp/pgsql_tmp-" + scratchName)
    }

    /// Copies the files that `catalog` lists as missing. The call blocks. A gap that cannot be filled stays
    /// in the catalog, which reports it to the operator.
    ///
    /// - Returns: Whether at least one file was copied.
    public func fill(_ catalog: BackupCatalog, isWanted: () -> Bool) -> Bool {
        guard !catalog.copyableMissingFiles.isEmpty else { return false }
        var count = 0
        do {
            try Files.makeDirectories(directory, mode: 0o700)
            for names in catalog.copyableMissingFiles.suffix(Self.mostGaps) {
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
            guard error.status == Self.fileMissingExitStatus else { throw error }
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

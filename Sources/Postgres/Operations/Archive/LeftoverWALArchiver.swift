internal import Platform

/// Archives the WAL that this member left unarchived when it was the primary. The work is done after the
/// member has restarted as a standby.
///
/// This is a second chance for segments that the new primary lacks. The new primary archives all other
/// segments and reports any gap in the archive, so a failure here raises no alarm.
struct LeftoverWALArchiver {
    let context: OperationContext

    private static let fileLimit = Duration.seconds(30)

    /// Records which WAL files are marked `.ready`. It is called before Postgres starts as a standby, because
    /// a standby may later get `.ready` marks for WAL that it did not write.
    func noteLeftovers() {
        do { context.verified.note(unarchived: try ArchiveStatusFiles(context.wal).ready()) } catch {
            Log.warning("the unarchived WAL files can't be listed", [("error", "\(error)")])
        }
    }

    func run(_ names: [String]) {
        do {
            // With `archive_mode = always`, the standby continues to archive by itself. An `archive_library`
            // can't be used here, because only Postgres' archiver can call it.
            guard try setting("archive_mode") == "on",
                try !ArchiveSettings.knowsLibraries(context.instance) || setting("archive_library").isEmpty
            else { return }
            let text = try setting("archive_command")
            if ArchiveCommand.doesNothing(text) { return }
            let command = ArchiveCommand(text: text, context: context, limit: Self.fileLimit)
            let marks = ArchiveStatusFiles(context.wal)
            for name in names where marks.isReady(name) {
                // A history file may be that of an abandoned timeline, and so must not overwrite an archived
                // file of the same name.
                switch try command.archive(name, isPlaceholder: name.hasSuffix(".history")) {
                case .archived, .differs: try marks.markDone(name)
                case .refused: continue
                case .failed(let reason): throw PostgresError.refused("archiving \(name)", reason)
                }
            }
        } catch {
            Log.info(
                "this former primary could not archive its remaining WAL files. The new primary "
                    + "archives its own copies, and reports any gap in the archive",
                [("reason", "\(error)")])
        }
    }

    /// Reads a setting from the configuration files with `postgres -C`. It does not use SQL, because a
    /// starting standby may refuse connections for a long time.
    private func setting(_ name: String) throws -> String {
        let arguments =
            try ["-D", context.instance.dataDirectory] + context.settings.arguments + ["-C", name]
        let value = try context.instance.run("postgres", arguments, timeout: .seconds(10))
        return String(value.hasSuffix("\n") ? value.dropLast() : value[...])
    }
}

internal import Platform

/// Archives what a former primary has left unarchived, while it runs as a standby again.
///
/// This is a second chance for segments that the new primary lacks. The new primary's rounds see to all
/// others and report gaps, so a failure here is no alarm.
struct LeftoverWAL {
    let context: OperationContext

    private static let fileLimit = Duration.seconds(30)

    /// Notes the files before the start, because a standby may get marks that are not its own.
    func noteLeftovers() {
        do { context.verified.note(unarchived: try ArchiveMarks(context.wal).ready()) } catch {
            Log.warning("the unarchived WAL files can't be listed", [("error", "\(error)")])
        }
    }

    func run(_ names: [String]) {
        do {
            // In mode `always` the standby goes on by itself. A library is out of reach on a standby.
            guard try setting("archive_mode") == "on",
                try !ArchiveSettings.knowsLibraries(context.instance) || setting("archive_library").isEmpty
            else { return }
            let text = try setting("archive_command")
            if ArchiveCommand.doesNothing(text) { return }
            let command = ArchiveCommand(text: text, context: context, limit: Self.fileLimit)
            let marks = ArchiveMarks(context.wal)
            for name in names where marks.isReady(name) {
                // The history file of a dead branch is not worth replacing another.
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

    /// Reads a setting from the files, because a standby may refuse sessions for long.
    private func setting(_ name: String) throws -> String {
        let arguments =
            try ["-D", context.instance.dataDirectory] + context.settings.arguments + ["-C", name]
        let value = try context.instance.run("postgres", arguments, timeout: .seconds(10))
        return String(value.hasSuffix("\n") ? value.dropLast() : value[...])
    }
}

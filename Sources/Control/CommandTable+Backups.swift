extension CommandTable {
    static let backups = [
        CommandEntry(
            id: .backupCreate, aliases: [], summary: "Take a backup now, and wait for it.",
            details: """
                The primary takes it, after a backup that is running. Writes go on. After a failover the new
                primary takes it up again, and the command waits on. Ending the command does not end the
                backup. The first backup in a repository is always a full one.
                """,
            flags: [
                CommandFlag(
                    "type", "TYPE",
                    help: "full (default), diff (changes since the last full) or incr (since the last backup)"
                )
            ], isReadOnly: false, place: .agent,
            exits: [.done, .refused, .unreachable, .tryAgain, .notPermitted]),
        CommandEntry(
            id: .backupList, aliases: [], summary: "List the backups, and the times that can be restored.",
            details: """
                Reads the repository, and holds its WAL against the cluster's timeline history. It shows gaps
                in the archive, the last restore test and the next backup. It needs no primary. Times are in
                UTC; with --json they are seconds since 1970.
                """,
            flags: [], isReadOnly: true, place: .agent, exits: [.done, .refused, .unreachable, .tryAgain]),
    ]
}

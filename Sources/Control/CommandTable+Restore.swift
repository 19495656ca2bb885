extension CommandTable {
    static let restore = [
        CommandEntry(
            id: .restore, aliases: [],
            summary: "Restore to a point in time, beside the cluster or as a new one.",
            details: """
                Starts a plain Postgres on 127.0.0.1, with the cluster's roles and passwords, and returns when
                it takes sessions. The cluster goes on, and the copy never writes into its archive. The
                primary first archives what is still needed. With --repository no agent is asked.

                TIME is like '2026-12-18 14:00', 2026-12-18T14:00:05+01:00 or '15 min ago'. Without a zone it
                is in this machine's. `matriarch backup list` shows the times that can be restored.

                With --new-cluster and --repository, an empty node whose agent is stopped gets the data for
                the first member of a new cluster.
                """,
            flags: [
                CommandFlag("to-time", "TIME", help: "restore what was committed up to this time"),
                CommandFlag("to-lsn", "LSN", help: "restore what was written before this WAL position"),
                CommandFlag("latest", help: "restore all that there is"),
                CommandFlag(
                    "major", "N",
                    help: "take PostgreSQL N where the target lies in two versions"),
                CommandFlag("bin-directory", "DIR", help: "the programs of the version that is restored"),
                CommandFlag("directory", "DIR", help: "a new or empty directory for the copy"),
                CommandFlag("port", "N", help: "the copy's port on 127.0.0.1"),
                CommandFlag("new-cluster", help: "begin a new cluster on this node, instead of a copy"),
                CommandFlag("dry-run", help: "only say what would be restored"),
                CommandFlag("yes", help: "accepted for scripts; nothing is asked"),
            ] + repositoryFlags,
            isReadOnly: false, place: .agent,
            exits: [.done, .refused, .unreachable, .tryAgain, .notPermitted])
    ]
}

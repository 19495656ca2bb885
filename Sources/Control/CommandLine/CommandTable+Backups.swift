extension CommandTable {
    /// The flags that name a repository and open it. `RepositoryArguments` reads them.
    public static let repositoryFlags = [
        CommandFlag(.repository, "PLACE", help: "a directory that all members share, or s3://BUCKET/PREFIX"),
        CommandFlag(.passphraseFile, "FILE", help: "its one line encrypts the repository; - for stdin"),
        CommandFlag(.s3Endpoint, "HOST", help: "HOST[:PORT] or an https:// URL"),
        CommandFlag(.s3Region, "REGION", help: "us-east-1 when left out"),
        CommandFlag(.s3UriStyle, "STYLE", help: "host or path; when left out, host for Amazon only"),
        CommandFlag(.s3CaFile, "FILE", help: "certificates (PEM) to trust in place of the system's"),
        CommandFlag(.s3KeyFile, "FILE", help: "key id and secret on two lines, or an AWS credentials file"),
        CommandFlag(.option, "KEY=VALUE", help: "an option of pgBackRest; may be repeated", repeated: true),
        CommandFlag(.optionFile, "FILE", help: "secret options, one on each line; - for stdin"),
    ]

    private static func from(_ usual: String) -> CommandFlag {
        CommandFlag(.from, "first|second", help: "which repository; \(usual) when left out")
    }

    static let backups: [CommandEntry] = [
        CommandEntry(
            id: .backupConfigure, summary: "Set up backups and WAL archiving for the cluster.",
            details: """
                pgBackRest must be installed on every data member. Each of them tests the repository first: if
                one fails, nothing is changed. The command returns when WAL has arrived in the repository.
                A later call changes only what it names. Without flags it shows the settings.

                With --repository s3://… and no --s3-key-file, the keys are taken from AWS_ACCESS_KEY_ID and
                AWS_SECRET_ACCESS_KEY. Keep the passphrase outside the cluster too: nothing can be restored
                without it.
                Keys and options are for each repository that the same call names, and else for the first.
                """,
            flags: repositoryFlags + [
                CommandFlag(.secondRepository, "PLACE", help: "all backups and WAL also go there; or off"),
                CommandFlag(.fullEvery, "DURATION", help: "between full backups, or off; at first 7d"),
                CommandFlag(
                    .diffEvery, "DURATION", help: "between differential backups, or off; at first 1d"),
                CommandFlag(.verifyEvery, "DURATION", help: "between restore tests, or off; at first 7d"),
                CommandFlag(.at, "HH:MM", help: "when daily and weekly backups begin, in UTC; at first any"),
                CommandFlag(.keep, "DAYS", help: "how far back a restore can go; at first 14"),
                CommandFlag(
                    .archiveTimeout, "DURATION", help: "how long WAL may wait unarchived; at first 60s"),
                CommandFlag(.off, help: "end backups and archiving; the repository stays as it is"),
                CommandFlag(.dryRun, help: "test the repository, and only say what would be done"),
                CommandFlag(.yes, help: "replace your own archive_command; go on without absent members"),
            ],
            place: .agent),
        CommandEntry(
            id: .backupCreate, summary: "Take a backup now, and wait for it.",
            details: """
                The primary takes it, after a backup that is running. Writes go on. After a failover the new
                primary takes it up again, and the command waits on. Ending the command does not end the
                backup. The first backup in a repository is always a full one.
                """,
            flags: [
                CommandFlag(
                    .type, "TYPE",
                    help: "full (default), diff (changes since the last full) or incr (since the last backup)"
                )
            ], place: .agent),
        CommandEntry(
            id: .backupList, summary: "List the backups, and the times that can be restored.",
            details: """
                Reads the repository, and holds its WAL against the cluster's timeline history. It shows gaps
                in the archive, the last restore test and the next backup. It needs no primary. Times are in
                UTC; with --json they are seconds since 1970.
                """,
            isReadOnly: true, place: .agent, exits: retryExits),
        CommandEntry(
            id: .backupVerify, summary: "Test that the newest backup restores up to now.",
            details: """
                The primary names its WAL position and archives it. A standby with room restores the newest
                backup beside its data directory, replays to that position, and removes the files. The test
                fails unless replay gets there. The cluster also makes this test by itself, on its schedule.

                The test goes on if the command is interrupted; `matriarch backup list` shows its result.
                """,
            flags: [
                CommandFlag(.node, "NODE", help: "the member that restores; a standby when left out"),
                from("the first"),
            ],
            place: .agent),
        CommandEntry(
            id: .restore, summary: "Restore to a point in time, beside the cluster or as a new one.",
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
                CommandFlag(.toTime, "TIME", help: "restore what was committed up to this time"),
                CommandFlag(.toLsn, "LSN", help: "restore what was written before this WAL position"),
                CommandFlag(.latest, help: "restore all that there is"),
                CommandFlag(
                    .major, "N",
                    help: "take PostgreSQL N where the target lies in two versions"),
                CommandFlag(.binDirectory, "DIR", help: "the programs of the version that is restored"),
                CommandFlag(.directory, "DIR", help: "a new or empty directory for the copy"),
                CommandFlag(.port, "N", help: "the copy's port on 127.0.0.1"),
                CommandFlag(.newCluster, help: "begin a new cluster on this node, instead of a copy"),
                from("the one in better order"),
                CommandFlag(.dryRun, help: "only say what would be restored"),
                neverAsked,
            ] + repositoryFlags,
            place: .agent),
    ]
}

/// The declarations of the `backup` commands and of `restore`.
extension CommandTable {
    /// The flags that give the location of a backup repository and the credentials to access it.
    /// `RepositoryArguments` parses their values.
    public static let repositoryFlags = [
        CommandFlag(
            .repository, "PLACE",
            help: "the backup repository: a directory shared by all members, or s3://BUCKET/PREFIX"),
        CommandFlag(
            .passphraseFile, "FILE",
            help: "a file with the repository's encryption passphrase on one line; - for stdin"),
        CommandFlag(.s3Endpoint, "HOST", help: "the S3 server, as HOST[:PORT] or an https:// URL"),
        CommandFlag(.s3Region, "REGION", help: "the S3 region (default: us-east-1)"),
        CommandFlag(
            .s3UriStyle, "STYLE",
            help: "the S3 URI style, host or path (default: host for Amazon, otherwise path)"),
        CommandFlag(
            .s3CaFile, "FILE",
            help: "CA certificates (PEM) to trust for S3, instead of the system's certificates"),
        CommandFlag(
            .s3KeyFile, "FILE",
            help: "a file with the S3 key ID and secret on two lines, or an AWS credentials file"),
        CommandFlag(
            .option, "KEY=VALUE", help: "an additional pgBackRest option; may be repeated", repeated: true),
        CommandFlag(
            .optionFile, "FILE", help: "a file with secret pgBackRest options, one per line; - for stdin"),
    ]

    private static func from(_ usual: String) -> CommandFlag {
        CommandFlag(.from, "first|second", help: "the repository to restore from (default: \(usual))")
    }

    static let backups: [CommandDefinition] = [
        CommandDefinition(
            id: .backupConfigure, summary: "Set up backups and WAL archiving for the cluster.",
            details: """
                pgBackRest must be installed on every data member. Each data member first tests the
                repository, and nothing is changed if a test fails. The command returns once WAL has arrived
                in the repository.

                If you run the command again, it changes only the settings that you give. Without flags, it
                shows the current settings.

                With --repository s3://… and no --s3-key-file, the S3 keys are taken from the environment
                variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.

                S3 keys and pgBackRest options apply to the repositories that you name in the same command. If
                you name none, they apply to the first repository.

                Keep a copy of the encryption passphrase outside the cluster: nothing can be restored without
                it.
                """,
            flags: repositoryFlags + [
                CommandFlag(
                    .secondRepository, "PLACE",
                    help: "a second repository that also receives all backups and WAL, or off"),
                CommandFlag(
                    .fullEvery, "DURATION", help: "the time between full backups, or off (initially 7d)"),
                CommandFlag(
                    .diffEvery, "DURATION",
                    help: "the time between differential backups, or off (initially 1d)"),
                CommandFlag(
                    .verifyEvery, "DURATION", help: "the time between restore tests, or off (initially 7d)"),
                CommandFlag(
                    .at, "HH:MM",
                    help: "the time of day (UTC) for daily and weekly backups (initially any time)"),
                CommandFlag(
                    .keep, "DAYS", help: "the retention: how many days back you can restore (initially 14)"),
                CommandFlag(
                    .archiveTimeout, "DURATION",
                    help: "the longest time that WAL may stay unarchived (initially 60s)"),
                CommandFlag(
                    .off, help: "turn backups and WAL archiving off, and keep the repository's contents"),
                CommandFlag(.dryRun, help: "test the repository and show what would be done"),
                CommandFlag(
                    .yes,
                    help: "agree to --off, to skip unreachable members, and to replace your archive_command"),
            ],
            place: .agent),
        CommandDefinition(
            id: .backupCreate, summary: "Take a backup now, and wait until it is complete.",
            details: """
                The backup is taken on the primary and does not block writes. If another backup is running,
                the new one starts after it. After a failover, the new primary resumes the backup and the
                command keeps waiting. Interrupting the command does not cancel the backup. The first backup
                in a repository is always a full backup.
                """,
            flags: [
                CommandFlag(
                    .type, "TYPE",
                    help: "the backup type: full (default), diff (differential) or incr (incremental)"
                )
            ], place: .agent),
        CommandDefinition(
            id: .backupList, summary: "List the backups, and the points in time that can be restored.",
            details: """
                Reads the repository and compares the archived WAL with the cluster's timeline history. The
                output also shows gaps in the WAL archive, the result of the last restore test, and when the
                next backup is due. The command works even when there is no primary. Times are in UTC; with
                --json they are seconds since 1970.
                """,
            isReadOnly: true, place: .agent, exits: retryExits),
        CommandDefinition(
            id: .backupVerify, summary: "Test that the newest backup can be restored up to the present.",
            details: """
                The primary reports its current WAL position and archives the WAL up to it. A standby with
                enough free disk space then restores the newest backup into a temporary directory beside its
                data directory. It replays the WAL and removes the restored files. The test fails if replay
                does not reach the primary's position. The cluster also runs this test automatically, on the
                schedule that `matriarch backup configure` sets.

                The test continues if you interrupt the command. `matriarch backup list` shows its result.
                """,
            flags: [
                CommandFlag(.node, "NODE", help: "the member that runs the test (default: a standby)"),
                from("the first"),
            ],
            place: .agent),
        CommandDefinition(
            id: .restore, summary: "Restore to a point in time, as a separate copy or as a new cluster.",
            details: """
                Restores a backup into a separate directory and starts a plain Postgres on it, listening on
                127.0.0.1. This copy has the cluster's roles and passwords. The command returns when the copy
                accepts connections. The cluster keeps running, and the copy never writes to the cluster's WAL
                archive. Before the restore, the primary archives any WAL that the restore still needs. With
                --repository, the command reads that repository directly and does not contact an agent.

                Write TIME as '2026-12-18 14:00', 2026-12-18T14:00:05+01:00 or '15 min ago'. A time without a
                time zone is in this machine's time zone. `matriarch backup list` shows the times that can be
                restored.

                To restore as a new cluster, run the command with --new-cluster and --repository on an empty
                node whose agent is stopped. That node becomes the first member of the new cluster.
                """,
            flags: [
                CommandFlag(.toTime, "TIME", help: "restore what was committed up to this time"),
                CommandFlag(.toLsn, "LSN", help: "restore what was written before this WAL position"),
                CommandFlag(.latest, help: "restore up to the end of the archived WAL"),
                CommandFlag(
                    .major, "N",
                    help: "after a major upgrade, the PostgreSQL version whose backups to restore"),
                CommandFlag(
                    .binDirectory, "DIR",
                    help: "the directory with the Postgres programs of the version to restore"),
                CommandFlag(.directory, "DIR", help: "a new or empty directory for the copy"),
                CommandFlag(.port, "N", help: "the copy's port on 127.0.0.1"),
                CommandFlag(
                    .newCluster, help: "restore as the first member of a new cluster, instead of as a copy"),
                from("the first; the second if the first has errors or no usable backup"),
                CommandFlag(.dryRun, help: "only show what would be restored"),
                neverAsked,
            ] + repositoryFlags,
            place: .agent),
    ]
}

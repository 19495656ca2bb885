extension CommandTable {
    /// The flags that name a repository and open it. `RepositoryArguments` reads them.
    public static let repositoryFlags = [
        CommandFlag("repository", "PLACE", help: "a directory that all members share, or s3://BUCKET/PREFIX"),
        CommandFlag("passphrase-file", "FILE", help: "its one line encrypts the repository; - for stdin"),
        CommandFlag("s3-endpoint", "HOST", help: "HOST[:PORT] or an https:// URL"),
        CommandFlag("s3-region", "REGION", help: "us-east-1 when left out"),
        CommandFlag("s3-uri-style", "STYLE", help: "host or path; when left out, host for Amazon only"),
        CommandFlag("s3-ca-file", "FILE", help: "certificates (PEM) to trust in place of the system's"),
        CommandFlag(
            "s3-key-file", "FILE", help: "key id and secret on two lines, or an AWS credentials file"),
    ]

    static let repository = [
        CommandEntry(
            id: .backupConfigure, aliases: [], summary: "Set up backups and WAL archiving for the cluster.",
            details: """
                pgBackRest must be installed on every data member. Each of them tests the repository first: if
                one fails, nothing is changed. The command returns when WAL has arrived in the repository.
                A later call changes only what it names. Without flags it shows the settings.

                With --repository s3://… and no --s3-key-file, the keys are taken from AWS_ACCESS_KEY_ID and
                AWS_SECRET_ACCESS_KEY. Keep the passphrase outside the cluster too: nothing can be restored
                without it.
                """,
            flags: repositoryFlags + [
                CommandFlag("full-every", "DURATION", help: "between full backups, or off; at first 7d"),
                CommandFlag(
                    "diff-every", "DURATION", help: "between differential backups, or off; at first 1d"),
                CommandFlag("verify-every", "DURATION", help: "between restore tests, or off; at first 7d"),
                CommandFlag("at", "HH:MM", help: "when daily and weekly backups begin, in UTC; at first any"),
                CommandFlag("keep", "DAYS", help: "how far back a restore can go; at first 14"),
                CommandFlag(
                    "archive-timeout", "DURATION", help: "how long WAL may wait unarchived; at first 60s"),
                CommandFlag("off", help: "end backups and archiving; the repository stays as it is"),
                CommandFlag("dry-run", help: "test the repository, and only say what would be done"),
                CommandFlag("yes", help: "replace your own archive_command; go on without absent members"),
            ],
            isReadOnly: false, place: .agent,
            exits: [.done, .refused, .unreachable, .tryAgain, .notPermitted])
    ]
}

extension CommandTable {
    static let migration: [CommandEntry] = [
        CommandEntry(
            id: .clusterPromote, summary: "Make a standby cluster writable.",
            details: """
                The cluster stops following its source, and promotes a member. First demote the source, or
                shut it down cleanly: the command refuses unless the WAL here ends with that shutdown, the
                leader has watched the source since, and no host of the source may still take writes. It
                prints the time of that shutdown. --force says what is lost, and asks. It also undoes a
                demotion whose source was not promoted.
                """,
            flags: [
                dryRun, CommandFlag(.force, help: "promote though the source runs, or commits may be lost"),
                unasked,
            ], place: .leader),
        CommandEntry(
            id: .clusterDemote, summary: "Stop writes, and become a standby cluster of another site.",
            details: """
                The leader logs in at the source, which must be a standby of this cluster that has caught up,
                or must have been promoted. The primary then shuts down, and none opens here again, also after
                a reboot. Run `matriarch cluster promote` at the source next. This cluster then follows it,
                with its own data, access rules and settings. Writes that the source lacks are given up, and
                up to 1 GB of their WAL is kept. At a terminal the command asks after any warning. In a
                cluster that is demoted already, it changes the login.
                """,
            flags: [
                CommandFlag(.source, "CONNINFO", help: "all hosts of the other site, as in standby_source"),
                CommandFlag(.passwordFile, "FILE", help: "its one line is the password there; - for stdin"),
                dryRun, CommandFlag(.yes, help: "do not ask at a terminal"),
            ], place: .leader),
        CommandEntry(
            id: .adopt, summary: "Take over the data directory of a primary or a standby.",
            details: """
                On a node that has never been a member, before matriarchd starts for the first time. A
                primary's node bootstraps the cluster, with bootstrap_expect = 1. A standby's node joins it,
                without that setting, and follows or is rewound. DIRECTORY is moved to data_directory, unless
                it is that already: nothing is copied.

                Settings are kept with all that they include, and the primary's pg_hba.conf and pg_ident.conf
                become the cluster's access rules. Nothing in the databases is changed but for the roles that
                matriarchd needs. All checks come before the first change. A running Postgres is asked as a
                superuser; set PGUSER and PGPASSWORD if that takes a password.

                DIRECTORY may also be a crash-consistent copy of any member's data, such as a snapshot of its
                volume. Its WAL is replayed, and it gets a new system identifier. It loses all that leads to
                its origin: archive settings, replication slots and the state directory. Logical
                subscriptions are disabled. The new cluster needs a secret and peers of its own.
                """,
            operand: CommandOperand(.directory),
            flags: [
                CommandFlag(.check, help: "change nothing, and list what would differ; Postgres may run"),
                CommandFlag(.dryRun, help: "the same as --check"),
                CommandFlag(.stop, help: "stop Postgres first, once all checks have passed"),
            ], place: .program,
            exits: [.done, .refused, .notPermitted]),
        CommandEntry(
            id: .importPatroni, summary: "Print a matriarch.conf for a patroni.yml.",
            details: """
                Each key of FILE becomes a setting, or is named in a comment. Passwords are never printed,
                and nothing is changed. FILE may be a directory of such files, as for Patroni, or the output
                of patronictl show-config. A file has at most 1 MB. PATRONI_ variables are not read.

                Run it on each member, as root or postgres: the cluster's live settings are read from
                patroni.dynamic.json in the data directory. Without that file, bootstrap.dcs is used.
                """,
            operand: CommandOperand(.file),
            flags: [CommandFlag(.dynamic, "FILE", help: "the output of patronictl show-config")],
            isReadOnly: true, place: .program, exits: [.done, .refused]),
        CommandEntry(
            id: .importRepmgr, summary: "Print a matriarch.conf for a repmgr.conf.",
            details: """
                Each key of FILE, and of the files that it includes, becomes a setting or is named in a
                comment. Passwords are never printed, and nothing is changed. A file has at most 1 MB.

                Run it on each member, as root or postgres: synchronous_standby_names and primary_conninfo
                are read from Postgres' own files.
                """,
            operand: CommandOperand(.file), isReadOnly: true, place: .program, exits: [.done, .refused]),
        CommandEntry(
            id: .release, summary: "Leave a plain Postgres that runs without Matriarch.",
            details: """
                Ends the whole cluster. Postgres and matriarchd stop on every member. The primary stays the
                primary, the others become its standbys, and settings and access rules go into the usual
                files of each data directory. The command waits until this node is plain, and prints how to
                start Postgres. Nothing fails over from then on; `matriarch adopt` is the way back.

                Where matriarchd does not run, it releases this node alone. A standby stays a standby. The
                last primary is released only if no other member's agent answers.
                """,
            flags: [dryRun, unasked], place: .leader),
    ]

    static let upgrade = [
        CommandEntry(
            id: .upgrade, summary: "Upgrade the cluster to another major version of PostgreSQL.",
            details: """
                While clients write, each member checks the new version's programs, extensions and settings,
                and the primary rehearses pg_upgrade --link on a copy of the schema. An obstacle ends the
                command with 1. Then clients are held, the primary runs pg_upgrade --link, and the standbys
                link their own files. If anything fails before that is done, the old version goes on.

                A standby cluster clones its source again, once that has been upgraded.

                One standby keeps the old data until `matriarch upgrade finish`, if the cluster has two that
                could take over. The command asks before it holds clients. Ending it after that does not
                end the upgrade; `matriarch upgrade cancel` does.
                """,
            flags: [
                CommandFlag(.to, "MAJOR", help: "the new major version, such as 18"),
                CommandFlag(
                    .binDirectory, "DIR",
                    help: "its programs on every member; beside the present ones when left out"),
                CommandFlag(.dryRun, help: "check and rehearse, and change nothing"),
                unasked,
            ],
            place: .agent),
        CommandEntry(
            id: .upgradeCancel, summary: "Abandon a major upgrade that is under way.",
            details: """
                Ends pg_upgrade, and returns when the old version takes writes again. No write is lost. Once
                the new version is the cluster's, the command is refused.
                """,
            place: .leader),
        CommandEntry(
            id: .upgradeFinish, summary: "End a major upgrade, and give up the way back.",
            details: """
                The standby that kept the old data changes to the new version and follows the primary. All
                members remove what is left of the old data. Clients notice nothing.
                """,
            flags: [dryRun, CommandFlag(.yes, help: "do not ask at a terminal")], place: .leader),
        CommandEntry(
            id: .upgradeRollback, summary: "Go back to the version before an unfinished upgrade.",
            details: """
                Every write since the upgrade is lost. The standby that kept the old data becomes the primary,
                and the other members are cloned from it.
                """,
            flags: [
                CommandFlag(.dryRun, help: "only say what would be lost"),
                unasked,
            ],
            place: .leader),
    ]
}

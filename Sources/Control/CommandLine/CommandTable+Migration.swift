/// The declarations of the commands for standby clusters, for migrating to or from Matriarch, and for major
/// upgrades.
extension CommandTable {
    static let migration: [CommandDefinition] = [
        CommandDefinition(
            id: .clusterPromote, summary: "Make a standby cluster writable.",
            details: """
                A standby cluster replicates from a primary at another site, called its source. This command
                stops that replication and promotes one member to primary.

                Before you run this command, demote the source or shut it down cleanly. The command checks
                that this cluster has all of the source's WAL up to that shutdown, and that no host of the
                source may still accept writes. It prints the time of the source's shutdown.

                The command is refused if a check fails. It is also refused if the source could have run
                again unnoticed after its shutdown. To rule that out, this cluster's leader keeps checking
                the source's hosts. A change of leader, a restart of the leader's agent or a network failure
                interrupts those checks. With --force, the command shows what will be lost and asks for
                confirmation.

                If the source runs Matriarch, it refuses writes as soon as the promoted cluster reaches it.
                For a test, use --copy, which leaves the source open.

                With --force, you can also undo `matriarch cluster demote` if the other site has not been
                promoted, or reopen a source whose standby cluster has taken over.
                """,
            flags: [
                dryRun,
                CommandFlag(
                    .force, help: "promote even if commits may be lost, or if the source is still running"
                ),
                CommandFlag(.copy, help: "promote for a test, and leave the source open"),
                unasked,
            ], place: .leader),
        CommandDefinition(
            id: .clusterDemote, summary: "Stop writes, and make this cluster a standby of another site.",
            details: """
                Makes this cluster replicate from another site, called its source. That site must either be a
                caught-up standby of this cluster, or have been promoted already. The command logs in to the
                source to check this. This cluster's primary then shuts down, and no member of this cluster
                becomes primary again, even after a reboot. If there are warnings, the command asks for
                confirmation.

                Next, run `matriarch cluster promote` at the source. This cluster then follows the source, and
                keeps its own data directories, access rules and settings. Writes that the source never
                received are discarded from the database; a copy of their WAL (up to 1 GB) is saved.

                If the cluster is already demoted, the command only changes how it logs in to the source.
                """,
            flags: [
                CommandFlag(
                    .source, "CONNINFO",
                    help: "a connection string with all hosts of the other site, as in standby_source"),
                CommandFlag(
                    .passwordFile, "FILE",
                    help: "a file with the password for the other site on one line; - for stdin"),
                dryRun, CommandFlag(.yes, help: "do not ask for confirmation"),
            ], place: .leader),
        CommandDefinition(
            id: .adopt, summary: "Take over the data directory of a primary or a standby.",
            details: """
                Puts an existing Postgres data directory under Matriarch's control. Run the command on a node
                that has never been a member, before matriarchd starts for the first time. DIRECTORY is moved
                to the path in the setting data_directory, unless it is already there. Nothing is copied.

                On the primary's node, set bootstrap_expect = 1, so that this node creates the cluster. On a
                standby's node, leave bootstrap_expect unset. The standby then joins the cluster and follows
                the primary, after a rewind if necessary.

                The Postgres settings are kept, including those in included files. The primary's pg_hba.conf
                and pg_ident.conf become the cluster's access rules. In the databases, nothing is changed
                except the roles that matriarchd needs. All checks run before anything is changed. If Postgres
                is running, the command connects to it as a superuser; set PGUSER and PGPASSWORD if that login
                needs a password.

                DIRECTORY may also be a crash-consistent copy of any member's data, such as a volume snapshot.
                In that case the command replays the copy's WAL and gives it a new system identifier. It
                removes everything that connects the copy to the original cluster: archive settings,
                replication slots and the state directory. It also disables logical subscriptions. Give the
                new cluster its own secret and its own peers.
                """,
            operand: CommandOperand(.directory),
            flags: [
                CommandFlag(.check, help: "only list what would change; you need not stop Postgres for this"),
                CommandFlag(.dryRun, help: "the same as --check"),
                CommandFlag(.stop, help: "stop Postgres first, once all checks have passed"),
            ], place: .program,
            exits: [.done, .refused, .notPermitted]),
        CommandDefinition(
            id: .importPatroni, summary: "Convert a patroni.yml and print the resulting matriarch.conf.",
            details: """
                Each key in FILE is either converted to a setting or mentioned in a comment. The command
                changes nothing and never prints passwords. FILE may also be a directory of YAML files, as in
                Patroni, or the output of patronictl show-config. Each file may be up to 1 MB in size.
                PATRONI_ environment variables are not read.

                Run the command on each member, as root or postgres. It reads the cluster's current settings
                from patroni.dynamic.json in the data directory. If that file is missing, it uses the
                bootstrap.dcs section of FILE.
                """,
            operand: CommandOperand(.file),
            flags: [CommandFlag(.dynamic, "FILE", help: "a file with the output of patronictl show-config")],
            isReadOnly: true, place: .program, exits: [.done, .refused]),
        CommandDefinition(
            id: .importRepmgr, summary: "Convert a repmgr.conf and print the resulting matriarch.conf.",
            details: """
                Each key in FILE, and in the files that FILE includes, is either converted to a setting or
                mentioned in a comment. The command changes nothing and never prints passwords. Each file may
                be up to 1 MB in size.

                Run the command on each member, as root or postgres. It reads synchronous_standby_names and
                primary_conninfo from Postgres' own configuration files.
                """,
            operand: CommandOperand(.file), isReadOnly: true, place: .program, exits: [.done, .refused]),
        CommandDefinition(
            id: .release, summary: "Convert the cluster to plain Postgres that runs without Matriarch.",
            details: """
                Stops Postgres and matriarchd on every member, and leaves ordinary Postgres data directories
                that you start yourself. When you start them, the current primary runs as the primary, and the
                others as its standbys. Settings and access rules are written to the usual configuration files
                in each data directory. The command waits until this node is converted, and prints how to
                start Postgres. There is no automatic failover afterwards. To return to Matriarch, use
                `matriarch adopt`.

                If matriarchd is not running on this node, the command converts only this node. In that case,
                a standby is converted to a plain standby. The most recent primary is converted only if no
                other member's agent is reachable.
                """,
            flags: [dryRun, unasked], place: .leader),
    ]

    static let upgrade = [
        CommandDefinition(
            id: .upgrade, summary: "Upgrade the cluster to another major version of PostgreSQL.",
            details: """
                The upgrade begins with checks, during which clients can still write. Each member checks the
                new version's programs, extensions and settings, and the primary tries pg_upgrade --link on a
                copy of the schema. If a check finds a blocking problem, the command exits with 1.

                The command then asks for confirmation and pauses the clients. The primary runs pg_upgrade
                --link, and each standby upgrades by hard-linking its own data files. If anything fails before
                these steps are complete, the cluster continues on the old version. Once you have confirmed,
                interrupting the command does not stop the upgrade; use `matriarch upgrade cancel` for that.

                If the cluster has two standbys that could be promoted, one of them keeps the old version's
                data. You can then roll back until you run `matriarch upgrade finish`.

                In a standby cluster, run the command after the site that it replicates from has been
                upgraded. The standby cluster then clones that site's data again.
                """,
            flags: [
                CommandFlag(.to, "MAJOR", help: "the new major version, such as 18"),
                CommandFlag(
                    .binDirectory, "DIR",
                    help: "the new version's bin directory on all members (default: beside the current one)"),
                CommandFlag(
                    .dryRun, help: "only run the checks, including pg_upgrade on a copy of the schema"),
                unasked,
            ],
            place: .agent),
        CommandDefinition(
            id: .upgradeCancel, summary: "Cancel a major upgrade that is in progress.",
            details: """
                Stops pg_upgrade, and waits until the old version accepts writes again. No writes are lost.
                The command is refused once the cluster has switched to the new version; see `matriarch
                upgrade rollback` for that case.
                """,
            place: .leader),
        CommandDefinition(
            id: .upgradeFinish,
            summary: "Finish a major upgrade. A rollback is no longer possible afterwards.",
            details: """
                The standby that kept the old version's data for a rollback switches to the new version and
                follows the primary. All members delete what is left of the old version's data. Clients are
                not affected.
                """,
            flags: [dryRun, CommandFlag(.yes, help: "do not ask for confirmation")], place: .leader),
        CommandDefinition(
            id: .upgradeRollback, summary: "Roll back a major upgrade that has not been finished.",
            details: """
                Returns the cluster to the old version of PostgreSQL. Every write since the upgrade is lost.
                The standby that kept the old version's data becomes the primary, and the other members are
                cloned from it. A rollback is possible only before `matriarch upgrade finish`.
                """,
            flags: [
                CommandFlag(.dryRun, help: "only show what would be lost"),
                unasked,
            ],
            place: .leader),
    ]
}

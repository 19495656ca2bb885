extension CommandTable {
    static let adoption = [
        CommandEntry(
            id: .adopt, aliases: [], summary: "Take over the data directory of a primary or a standby.",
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
            operand: CommandOperand("DIRECTORY"),
            flags: [
                CommandFlag("check", help: "change nothing, and list what would differ; Postgres may run"),
                CommandFlag("dry-run", help: "the same as --check"),
                CommandFlag("stop", help: "stop Postgres first, once all checks have passed"),
            ], isReadOnly: false, place: .program,
            exits: [.done, .refused, .notPermitted])
    ]
}

extension CommandTable {
    static let adoption = [
        CommandEntry(
            id: .adopt, aliases: [], summary: "Bootstrap a cluster from an existing data directory.",
            details: """
                On a node that has never been a member, with bootstrap_expect = 1, before matriarchd starts
                for the first time. Postgres must be stopped. DIRECTORY is moved to where data_directory is:
                nothing is copied, and nothing in the databases is changed but for the roles that matriarchd
                needs.

                DIRECTORY may also be a crash-consistent copy of any member's data, such as a snapshot of its
                volume. Its WAL is replayed, and it gets a new system identifier. It loses all that leads to
                its origin: archive settings, replication slots and the state directory. Logical
                subscriptions are disabled. The new cluster needs a secret and peers of its own.
                """,
            operand: CommandOperand("DIRECTORY"),
            flags: [
                CommandFlag("check", help: "change nothing, and list what would differ; Postgres may run"),
                CommandFlag("stop", help: "stop Postgres first, once all checks have passed"),
            ], isReadOnly: false, place: .program,
            exits: [.done, .refused, .notPermitted])
    ]
}

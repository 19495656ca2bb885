extension CommandTable {
    static let importing = [
        CommandEntry(
            id: .importPatroni, aliases: [], summary: "Print a matriarch.conf for a patroni.yml.",
            details: """
                Each key of FILE becomes a setting, or is named in a comment. Passwords are never printed,
                and nothing is changed. FILE may be a directory of such files, as for Patroni, or the output
                of patronictl show-config. A file has at most 1 MB. PATRONI_ variables are not read.

                Run it on each member, as root or postgres: the cluster's live settings are read from
                patroni.dynamic.json in the data directory. Without that file, bootstrap.dcs is used.
                """,
            operand: CommandOperand("FILE"),
            flags: [CommandFlag("dynamic", "FILE", help: "the output of patronictl show-config")],
            isReadOnly: true, place: .program, exits: [.done, .refused]),
        CommandEntry(
            id: .importRepmgr, aliases: [], summary: "Print a matriarch.conf for a repmgr.conf.",
            details: """
                Each key of FILE, and of the files that it includes, becomes a setting or is named in a
                comment. Passwords are never printed, and nothing is changed. A file has at most 1 MB.

                Run it on each member, as root or postgres: synchronous_standby_names and primary_conninfo
                are read from Postgres' own files.
                """,
            operand: CommandOperand("FILE"), flags: [], isReadOnly: true, place: .program,
            exits: [.done, .refused]),
    ]
}

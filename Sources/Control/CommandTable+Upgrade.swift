extension CommandTable {
    static let upgrade = [
        CommandEntry(
            id: .upgrade, aliases: [], summary: "Check and rehearse a major upgrade of PostgreSQL.",
            details: """
                Each member checks the new version's programs, extensions and settings. The primary runs
                pg_upgrade --link on a copy of the schema, and reports its time. Clients go on writing, and
                the data is not changed. The command exits with 1 if there is an obstacle.

                This release does not carry the upgrade out, so --dry-run is required.
                """,
            flags: [
                CommandFlag("to", "MAJOR", help: "the new major version, such as 18"),
                CommandFlag(
                    "bin-directory", "DIR",
                    help: "its programs on every member; beside the present ones when left out"),
                CommandFlag("dry-run", help: "check and rehearse, and change nothing"),
            ],
            isReadOnly: false, place: .agent,
            exits: [.done, .refused, .unreachable, .tryAgain, .notPermitted])
    ]
}

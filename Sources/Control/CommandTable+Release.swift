extension CommandTable {
    static let release = [
        CommandEntry(
            id: .release, aliases: [], summary: "Leave a plain Postgres that runs without Matriarch.",
            details: """
                Ends the whole cluster. Postgres and matriarchd stop on every member. The primary stays the
                primary, the others become its standbys, and settings and access rules go into the usual
                files of each data directory. The command waits until this node is plain, and prints how to
                start Postgres. Nothing fails over from then on; `matriarch adopt` is the way back.

                Where matriarchd does not run, it releases this node alone. A standby stays a standby. The
                last primary is released only if no other member's agent answers.
                """,
            flags: [
                CommandFlag("dry-run", help: "only say what would be done"),
                CommandFlag("yes", help: "do not ask"),
            ],
            isReadOnly: false, place: .leader,
            exits: [.done, .refused, .unreachable, .tryAgain, .notPermitted])
    ]
}

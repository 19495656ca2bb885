extension CommandTable {
    static let release = [
        CommandEntry(
            id: .release, aliases: [], summary: "Leave a plain Postgres that runs without Matriarch.",
            details: "",
            flags: [
                CommandFlag("dry-run", help: "only say what would be done"),
                CommandFlag("yes", help: "do not ask"),
            ],
            isReadOnly: false, place: .leader,
            exits: [.done, .refused, .unreachable, .tryAgain, .notPermitted])
    ]
}

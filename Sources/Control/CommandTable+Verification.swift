extension CommandTable {
    static let verification = [
        CommandEntry(
            id: .backupVerify, aliases: [], summary: "Test that the newest backup restores up to now.",
            details: """
                The primary names its WAL position and archives it. A standby with room restores the newest
                backup beside its data directory, replays to that position, and removes the files. The test
                fails unless replay gets there. The cluster also makes this test by itself, on its schedule.

                The test goes on if the command is interrupted; `matriarch backup list` shows its result.
                """,
            flags: [CommandFlag("node", "NODE", help: "the member that restores; a standby when left out")],
            isReadOnly: false, place: .agent,
            exits: [.done, .refused, .unreachable, .tryAgain, .notPermitted])
    ]
}

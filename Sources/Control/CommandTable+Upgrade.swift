extension CommandTable {
    private static let upgradeExits: [ExitCode] = [.done, .refused, .unreachable, .tryAgain, .notPermitted]

    static let upgrade = [
        CommandEntry(
            id: .upgrade, aliases: [], summary: "Upgrade the cluster to another major version of PostgreSQL.",
            details: """
                While clients write, each member checks the new version's programs, extensions and settings,
                and the primary rehearses pg_upgrade --link on a copy of the schema. An obstacle ends the
                command with 1. Then clients are held, the primary runs pg_upgrade --link, and the standbys
                link their own files. If anything fails before that is done, the old version goes on.

                One standby keeps the old data until `matriarch upgrade finish`, if the cluster has two that
                could take over. The command asks before it holds clients. Ending it after that does not
                end the upgrade; `matriarch upgrade cancel` does.
                """,
            flags: [
                CommandFlag("to", "MAJOR", help: "the new major version, such as 18"),
                CommandFlag(
                    "bin-directory", "DIR",
                    help: "its programs on every member; beside the present ones when left out"),
                CommandFlag("dry-run", help: "check and rehearse, and change nothing"),
                CommandFlag("yes", help: "do not ask"),
            ],
            isReadOnly: false, place: .agent, exits: upgradeExits),
        CommandEntry(
            id: .upgradeCancel, aliases: [], summary: "Abandon a major upgrade that is under way.",
            details: """
                Ends pg_upgrade, and returns when the old version takes writes again. No write is lost. Once
                the new version is the cluster's, the command is refused.
                """,
            flags: [], isReadOnly: false, place: .leader, exits: upgradeExits),
        CommandEntry(
            id: .upgradeFinish, aliases: [], summary: "End a major upgrade, and give up the way back.",
            details: """
                The standby that kept the old data changes to the new version and follows the primary. All
                members remove what is left of the old data. Clients notice nothing.
                """,
            flags: [
                CommandFlag("dry-run", help: "only say what would be done"),
                CommandFlag("yes", help: "do not ask at a terminal"),
            ],
            isReadOnly: false, place: .leader, exits: upgradeExits),
        CommandEntry(
            id: .upgradeRollback, aliases: [],
            summary: "Go back to the version before an unfinished upgrade.",
            details: """
                Every write since the upgrade is lost. The standby that kept the old data becomes the primary,
                and the other members are cloned from it.
                """,
            flags: [
                CommandFlag("dry-run", help: "only say what would be lost"),
                CommandFlag("yes", help: "do not ask"),
            ],
            isReadOnly: false, place: .leader, exits: upgradeExits),
    ]
}

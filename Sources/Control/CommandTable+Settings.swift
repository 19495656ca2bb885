extension CommandTable {
    private static let asking: [ExitCode] = [.done, .refused, .unreachable, .notPermitted]
    private static let changing: [ExitCode] = [.done, .refused, .unreachable, .tryAgain, .notPermitted]

    static let settings = [
        CommandEntry(
            id: .configShow, aliases: [], summary: "Show the cluster-wide settings.",
            details: """
                Matriarch's own, then the Postgres settings made by `matriarch config set`, each with the
                members whose value differs. Then the settings that `tuning` covers, as they are on this
                member, each with its origin; --json leaves those out. For all others: `show all` in psql.
                """,
            flags: [], isReadOnly: true, place: .agent, exits: asking),
        CommandEntry(
            id: .configSet, aliases: [], summary: "Change settings of Matriarch or Postgres on all members.",
            details: """
                Such as max_connections=300 work_mem=32MB lease_duration=2s. Every reachable member tests them
                first: if one rejects a value, nothing is changed. A setting that needs a restart waits for
                `matriarch restart`; a Postgres that does not start with a new value starts with the old one,
                and says so.
                """,
            operand: CommandOperand("KEY=VALUE", key: "settings", isRepeated: true),
            flags: [CommandFlag("no-wait", help: "return once it has begun")], isReadOnly: false,
            place: .agent, exits: changing),
        CommandEntry(
            id: .configReset, aliases: [], summary: "Reset cluster-wide settings.",
            details: """
                Postgres settings return to what each member's postgresql.conf says, and Matriarch's to their
                defaults.
                """,
            operand: CommandOperand("KEY", key: "keys", isRepeated: true),
            flags: [CommandFlag("no-wait", help: "return once it has begun")], isReadOnly: false,
            place: .agent, exits: changing),
    ]
}

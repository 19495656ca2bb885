extension CommandTable {
    private static let rotating: [ExitCode] = [.done, .refused, .unreachable, .tryAgain, .notPermitted]
    private static let rotationFlags = [
        CommandFlag("dry-run", help: "only say what would be done"),
        CommandFlag("yes", help: "accepted for scripts; nothing is asked"),
    ]

    static let rotation = [
        CommandEntry(
            id: .secretRotate, aliases: [], summary: "Replace the cluster secret on the running cluster.",
            details: """
                The agents' certificate authority is replaced too. Writes and sessions go on. Each agent
                writes the new secret to its cluster_secret_file. A member that is away catches up when it
                returns; until then, or until `matriarch member remove`, the former secret is accepted in its
                name.
                """,
            flags: rotationFlags, isReadOnly: false, place: .leader, exits: rotating),
        CommandEntry(
            id: .passwordRotate, aliases: [], summary: "Replace the operator's or the replication password.",
            details: """
                ROLE is operator or replication. Writes, sessions and replication go on. The password is
                random unless a file gives it, and is never printed: each member keeps it in state_directory.
                """,
            operand: CommandOperand("ROLE"),
            flags: [
                CommandFlag(
                    "password-file", "FILE",
                    help: "its one line is the password, at most \(PasswordText.mostBytes) bytes; - for stdin"
                )
            ] + rotationFlags, isReadOnly: false, place: .leader, exits: rotating),
    ]

    /// The secrets that the command line sends along. They are no flags, since every user sees arguments.
    static let drawnArguments: [CommandID: [String]] = [
        .secretRotate: ["key", "secret"], .passwordRotate: ["password"], .checks: ["round"],
    ]
}

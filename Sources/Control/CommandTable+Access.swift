internal import Supervision

extension CommandTable {
    private static let asking: [ExitCode] = [.done, .refused, .unreachable, .tryAgain]
    private static let changing: [ExitCode] = [.done, .refused, .unreachable, .tryAgain, .notPermitted]
    private static let changeFlags = [
        CommandFlag("dry-run", help: "only say what would be done"),
        CommandFlag("yes", help: "do not ask on a terminal"),
        CommandFlag("no-wait", help: "return once it has begun"),
    ]

    static let access = [
        CommandEntry(
            id: .accessSet, aliases: [], summary: "Replace the cluster's pg_hba.conf rules.",
            details: """
                FILE is a pg_hba.conf, or - for standard input. The agents' own lines stand before it, and
                what no line allows is refused. An address is the client's, through whichever node and port it
                comes. Every reachable member's Postgres tests the rules first: if one rejects them, nothing
                is changed. Open sessions go on.

                Includes are read now, and become part of the rules. Rules and maps together may take
                \(AccessPolicy.mostBytes >> 10) kB, with their comments.
                """,
            operand: CommandOperand("FILE"),
            flags: [CommandFlag("ident", "FILE", help: "a pg_ident.conf; the maps stay when left out")]
                + changeFlags,
            isReadOnly: false, place: .agent, exits: changing),
        CommandEntry(
            id: .accessShow, aliases: [], summary: "Print the cluster's pg_hba.conf rules.",
            details: """
                The output can be edited and given to `matriarch access set`. Only root and the agent's user
                see secrets and comments.
                """,
            flags: [
                CommandFlag("effective", help: "print the file that this node's Postgres reads"),
                CommandFlag("maps", help: "print pg_ident.conf instead"),
            ],
            isReadOnly: true, place: .agent, exits: asking),
        CommandEntry(
            id: .accessCheck, aliases: [], summary: "Say which rule decides on a login.",
            details: """
                Exits with 0 if the client may try to log in, and with 1 if it is refused. It tries no
                password. Line numbers are those of `matriarch access show`.
                """,
            flags: [
                CommandFlag("user", "ROLE", help: "the role that logs in"),
                CommandFlag("database", "NAME", help: "its database; replication for physical replication"),
                CommandFlag(
                    "address", "ADDRESS", help: "the client's IP address; local for Postgres' socket"),
                CommandFlag("tls", help: "the client uses TLS"),
            ],
            isReadOnly: true, place: .agent, exits: asking),
        CommandEntry(
            id: .accessReset, aliases: [], summary: "Remove the cluster's pg_hba.conf rules.",
            details: """
                Every role with a password may then log in from anywhere. The user name maps are removed too.
                """,
            flags: changeFlags, isReadOnly: false, place: .agent, exits: changing),
    ]
}

extension CommandTable {
    static let sessions = [
        CommandEntry(
            id: .sessions, aliases: [], summary: "List the primary's sessions with their true addresses.",
            details: """
                Postgres sees a proxy's address. This shows the client's, and the node that it came through.
                A session at postgres_port comes through `(direct)`, and one on Postgres' own socket through
                `(socket)`. `(unknown)` means that a proxy did not answer, or has lost its client. The agents'
                sessions and replication are left out. Needs root or the agent's user.
                """,
            flags: [], isReadOnly: false, place: .agent,
            exits: [.done, .refused, .unreachable, .tryAgain, .notPermitted])
    ]
}

extension CommandTable {
    private static let name = CommandOperand("NAME")
    private static let app = CommandOperand("APP")
    private static let superuser = CommandFlag("superuser", help: "may do anything in any database")
    /// Of `url` and `attach`.
    static let urlFormat = CommandFlag(
        "format", "FORMAT", help: "libpq (all members; the default), single (one host) or jdbc")

    static let accounts: [CommandEntry] = [
        CommandEntry(
            id: .userList, summary: "List the roles that can log in.",
            details: "With the databases that each of them may connect to."),
        CommandEntry(
            id: .userCreate, summary: "Create a role that can log in.",
            details: """
                Generates and prints a password, unless --password-file gives one. For a database, see
                `matriarch database create` and `matriarch attach`.
                """,
            operand: name,
            flags: [
                superuser,
                CommandFlag(
                    "password-file", "FILE", help: "its first line is the password; - for standard input"),
            ]),
        CommandEntry(
            id: .userDrop, summary: "Drop a user and revoke its privileges.",
            details: """
                Ends the user's sessions. Refused while the user owns objects (the error names their
                databases), and for the roles that the cluster needs.
                """,
            operand: name),
        CommandEntry(
            id: .databaseList, summary: "List the databases, with their owners and sizes.",
            details: "Without templates. USERS are the roles that may connect."),
        CommandEntry(
            id: .databaseCreate, summary: "Create a database.",
            details: "It is created on the primary and replicated to the standbys.", operand: name,
            flags: [CommandFlag("owner", "ROLE", help: "its owner; operator_role when left out")]),
        CommandEntry(
            id: .databaseDrop, summary: "Drop a database and all its data.",
            details: "On a terminal it asks first. Refused while sessions are connected to it.",
            operand: name,
            flags: [
                CommandFlag("force", help: "end the sessions that are connected to it"),
                CommandFlag("yes", help: "do not ask for confirmation"),
            ]),
        CommandEntry(
            id: .attach, summary: "Create a user and a database for an application.",
            details: """
                Both are named after APP, in lower case and with _ for -. Prints DATABASE_URL with a new
                password and all members; with --format single, or where no agent runs, only this node.
                An application that was detached gets its database and objects back. Other roles
                can't connect to that database, unless release 0.2 created the cluster.
                """,
            operand: app, flags: [superuser, urlFormat]),
        CommandEntry(
            id: .detach, summary: "Lock an application out, and keep its data.",
            details: """
                Ends the application's sessions and drops its user. The user's objects belong to the role
                NAME_detached until `matriarch attach` is given the same APP.
                """,
            operand: app),
    ]
}

extension CommandEntry {
    /// The program sends the agent an `account request` for it, or logs in to Postgres itself.
    fileprivate init(
        id: CommandID, summary: String, details: String, operand: CommandOperand? = nil,
        flags: [CommandFlag] = []
    ) {
        self.init(
            id: id, aliases: [], summary: summary,
            details: details + "\nNeeds root, the agent's user, or a superuser's PGUSER and PGPASSWORD.",
            operand: operand, flags: flags,
            isReadOnly: false, place: .program,
            exits: [.done, .refused, .unreachable, .tryAgain, .notPermitted])
    }
}

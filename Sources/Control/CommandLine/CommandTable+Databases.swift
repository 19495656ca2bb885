extension CommandTable {
    static let settings = [
        CommandEntry(
            id: .configShow, summary: "Show the cluster-wide settings.",
            details: """
                Matriarch's own, then the Postgres settings made by `matriarch config set`, each with the
                members whose value differs. Then the settings that `tuning` covers, as they are on this
                member, each with its origin; --json leaves those out. For all others: `show all` in psql.
                """,
            isReadOnly: true, place: .agent, exits: queryExits),
        CommandEntry(
            id: .configSet, summary: "Change settings of Matriarch or Postgres on all members.",
            details: """
                Such as max_connections=300 work_mem=32MB lease_duration=2s. Every reachable member tests them
                first: if one rejects a value, nothing is changed. A setting that needs a restart waits for
                `matriarch restart`; a Postgres that does not start with a new value starts with the old one,
                and says so.
                """,
            operand: CommandOperand(.settings, "KEY=VALUE", isRepeated: true),
            flags: [noWait], place: .agent),
        CommandEntry(
            id: .configReset, summary: "Reset cluster-wide settings.",
            details: """
                Postgres settings return to what each member's postgresql.conf says, and Matriarch's to their
                defaults.
                """,
            operand: CommandOperand(.keys, "KEY", isRepeated: true),
            flags: [noWait], place: .agent),
        CommandEntry(
            id: .configApply, summary: "Make the cluster-wide settings those of a file.",
            details: """
                FILE has the syntax of postgresql.conf, without includes, and at most 1 MB; - is standard
                input. What it leaves out is reset. The members test the difference as for `config set`, and
                all of it is changed or nothing. With --json, "changed" says whether there was a difference.
                """,
            operand: CommandOperand(.file), flags: [dryRun], place: .agent),
        CommandEntry(
            id: .configExport, summary: "Print the cluster-wide settings as a file for `config apply`.",
            details: "Values may be secrets, so only root and the agent's user may run it.", place: .agent),
    ]

    private static let name = CommandOperand(.name)
    private static let app = CommandOperand(.app)
    private static let superuser = CommandFlag(.superuser, help: "may do anything in any database")
    /// Of `url` and `attach`.
    static let urlFormat = CommandFlag(
        .format, "FORMAT", help: "libpq (all members; the default), single (one host) or jdbc")
    static let urlHost = CommandFlag(
        .host, "NAME", help: "name only this host: a DNS name, a virtual IP or a load balancer")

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
                    .passwordFile, "FILE", help: "its first line is the password; - for standard input"),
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
            flags: [CommandFlag(.owner, "ROLE", help: "its owner; operator_role when left out")]),
        CommandEntry(
            id: .databaseDrop, summary: "Drop a database and all its data.",
            details: "On a terminal it asks first. Refused while sessions are connected to it.",
            operand: name,
            flags: [
                CommandFlag(.force, help: "end the sessions that are connected to it"),
                CommandFlag(.yes, help: "do not ask for confirmation"),
            ]),
        CommandEntry(
            id: .attach, summary: "Create a user and a database for an application.",
            details: """
                Both are named after APP, in lower case and with _ for -. Prints DATABASE_URL with a new
                password and all members; with --format single, or where no agent runs, only this node.
                An application that was detached gets its database and objects back. Other roles
                can't connect to that database.
                """,
            operand: app, flags: [superuser, urlFormat, urlHost]),
        CommandEntry(
            id: .detach, summary: "Lock an application out, and keep its data.",
            details: """
                Ends the application's sessions and drops its user. The user's objects belong to the role
                NAME_detached until `matriarch attach` is given the same APP.
                """,
            operand: app),
    ]

    static let sessions = [
        CommandEntry(
            id: .sessions, summary: "List the primary's sessions with their true addresses.",
            details: """
                Postgres sees a proxy's address. This shows the client's, and the node that it came through.
                A session at postgres_port comes through `(direct)`, and one on Postgres' own socket through
                `(socket)`. `(unknown)` means that a proxy did not answer, or has lost its client. The agents'
                sessions and replication are left out. Needs root or the agent's user.
                """,
            place: .agent)
    ]
}

extension CommandEntry {
    /// The program sends the agent an `account request` for it, or logs in to Postgres itself.
    fileprivate init(
        id: CommandID, summary: String, details: String, operand: CommandOperand? = nil,
        flags: [CommandFlag] = []
    ) {
        self.init(
            id: id, summary: summary,
            details: details + "\nNeeds root, the agent's user, or a superuser's PGUSER and PGPASSWORD.",
            operand: operand, flags: flags, place: .program)
    }
}

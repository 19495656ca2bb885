/// The declarations of the commands for settings, users, databases and sessions.
extension CommandTable {
    static let settings = [
        CommandDefinition(
            id: .configShow, summary: "Show the cluster-wide settings.",
            details: """
                The output has three parts. The first lists Matriarch's own cluster-wide settings, and the
                second lists the Postgres settings that were set with `matriarch config set`. If a member uses
                a different value, its name is shown next to the setting. The third part lists the Postgres
                settings that Matriarch tunes automatically. It shows each value on this member, and where the
                value comes from. --json omits the third part. To see all other Postgres settings, run `show
                all` in psql.
                """,
            isReadOnly: true, place: .agent, exits: queryExits),
        CommandDefinition(
            id: .configSet, summary: "Change settings of Matriarch or Postgres on all members.",
            details: """
                Give one or more settings, for example max_connections=300 work_mem=32MB lease_duration=2s.
                Every reachable member tests the values first. If any member rejects a value, nothing is
                changed.

                A setting that needs a restart stays pending until you run `matriarch restart`. If Postgres
                fails to start with a new value, the agent starts it with the old value and reports the
                problem.
                """,
            operand: CommandOperand(.settings, "KEY=VALUE", isRepeated: true),
            flags: [noWait], place: .agent),
        CommandDefinition(
            id: .configReset, summary: "Reset cluster-wide settings.",
            details: """
                Removes values that were set for the whole cluster. A Postgres setting returns to the value in
                each member's postgresql.conf. A Matriarch setting returns to its default.
                """,
            operand: CommandOperand(.keys, "KEY", isRepeated: true),
            flags: [noWait], place: .agent),
        CommandDefinition(
            id: .configApply, summary: "Replace the cluster-wide settings with the settings in a file.",
            details: """
                FILE uses the syntax of postgresql.conf, without include directives, and may be up to 1 MB in
                size. Give - to read standard input. Cluster-wide settings that are not in the file are reset.

                The members test the changes first, as for `config set`, and either all changes are applied or
                none. With --json, the field "changed" tells whether any setting changed.

                If the file resets a setting or weakens durability, the command asks for confirmation. A
                file without any setting is refused.
                """,
            operand: CommandOperand(.file), flags: [dryRun, unasked], place: .agent),
        CommandDefinition(
            id: .configExport, summary: "Print the cluster-wide settings as a file for `config apply`.",
            details: """
                You can edit the output and give it to `matriarch config apply`. The values may contain
                secrets, so the command is restricted to root and the agent's user.
                """, place: .agent),
    ]

    private static let name = CommandOperand(.name)
    private static let app = CommandOperand(.app)
    private static let superuser = CommandFlag(
        .superuser, help: "make the user a superuser, who may do anything in any database")
    /// The `--format` flag of the commands `url` and `attach`.
    static let urlFormat = CommandFlag(
        .format, "FORMAT",
        help: "the URL format: libpq (default; lists all members), single (one host) or jdbc"
    )
    static let urlHost = CommandFlag(
        .host, "NAME", help: "put only this host in the URL: a DNS name, a virtual IP or a load balancer")

    static let accounts: [CommandDefinition] = [
        CommandDefinition(
            id: .userList, summary: "List the roles that can log in.",
            details: """
                Also shows the databases that each role may connect to.
                """),
        CommandDefinition(
            id: .userCreate, summary: "Create a role that can log in.",
            details: """
                Generates a password and prints it, unless you supply one with --password-file. The command
                creates no database. To create one, use `matriarch database create`, or use `matriarch attach`
                to create a user and a database together.
                """,
            operand: name,
            flags: [
                superuser,
                CommandFlag(
                    .passwordFile, "FILE", help: "a file whose first line is the password; - for stdin"),
            ]),
        CommandDefinition(
            id: .userDrop, summary: "Drop a user and revoke its privileges.",
            details: """
                Terminates the user's sessions and drops the role. The command is refused if the user still
                owns objects; the error message lists the databases that contain them. It is also refused for
                the roles that the cluster itself needs.
                """,
            operand: name),
        CommandDefinition(
            id: .databaseList, summary: "List the databases, with their owners and sizes.",
            details: """
                Template databases are not listed. The column USERS shows the roles that may connect.
                """),
        CommandDefinition(
            id: .databaseCreate, summary: "Create a database.",
            details: """
                The database is created on the primary and replicated to the standbys.
                """, operand: name,
            flags: [
                CommandFlag(
                    .owner, "ROLE", help: "the owner of the database (default: the setting operator_role)")
            ]),
        CommandDefinition(
            id: .databaseDrop, summary: "Drop a database and all its data.",
            details: """
                The command asks for confirmation. It is refused while sessions are connected to the database,
                unless you give --force.
                """,
            operand: name,
            flags: [
                CommandFlag(.force, help: "terminate the sessions that are connected to the database"),
                CommandFlag(.yes, help: "do not ask for confirmation"),
            ]),
        CommandDefinition(
            id: .attach, summary: "Create a user and a database for an application.",
            details: """
                The user and the database are both named after APP, in lower case and with underscores instead
                of hyphens (My-App becomes my_app). Other roles cannot connect to the database. If APP was
                detached earlier, it gets its database and objects back.

                The command prints a DATABASE_URL with a new password. The URL normally lists all members as
                hosts. It lists only this node if you use --format single, or if this node's agent is not
                running.
                """,
            operand: app, flags: [superuser, urlFormat, urlHost]),
        CommandDefinition(
            id: .detach, summary: "Revoke an application's access, and keep its data.",
            details: """
                Terminates the application's sessions and drops its user. The user's objects are transferred
                to the role NAME_detached, where NAME is the name of the user. To give them back to the
                application, run `matriarch attach` with the same APP.
                """,
            operand: app),
    ]

    static let sessions = [
        CommandDefinition(
            id: .sessions, summary: "List the primary's sessions with the clients' real addresses.",
            details: """
                For a session that comes through a proxy, Postgres sees only the proxy's address. This command
                shows the client's own address, and the node through which the client connected.

                If no node is shown, `(direct)` means that the client connected to postgres_port, and
                `(socket)` means that it used Postgres' own Unix socket. `(unknown)` means that a proxy did
                not answer, or that the client is no longer connected to the proxy. The agents' own sessions
                and replication connections are not listed.
                """,
            place: .agent)
    ]
}

extension CommandDefinition {
    /// Declares a command that manages users or databases. To run such a command, the `matriarch` program
    /// either sends an `account request` to the agent, or logs in to Postgres itself.
    fileprivate init(
        id: CommandID, summary: String, details: String, operand: CommandOperand? = nil,
        flags: [CommandFlag] = []
    ) {
        self.init(
            id: id, summary: summary,
            details: details
                + "\nRun it as root or the agent's user, or set PGUSER and PGPASSWORD for a superuser.",
            operand: operand, flags: flags, place: .program)
    }
}

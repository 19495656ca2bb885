internal import Config

/// The declaration of one flag of a `matriarch` command, such as `--to NODE`.
public struct CommandFlag: Hashable, Sendable {
    public let id: Flag
    /// The flag's name without the leading dashes, such as `to`.
    public var name: String { id.rawValue }
    /// The placeholder for the flag's value in the help, such as `NODE`. It is nil if the flag takes no
    /// value.
    public let value: String?
    public let help: String

    /// Whether the flag may be given several times. The values are then joined into one string, with one
    /// value on each line.
    let isRepeated: Bool

    init(_ id: Flag, _ value: String? = nil, help: String, repeated: Bool = false) {
        (self.id, self.value, self.help, isRepeated) = (id, value, help, repeated)
    }

    /// The flag as the help shows it, such as `--to NODE`.
    var usage: String { "--\(name)" + (value.map { " \($0)" } ?? "") }
}

/// The declaration of a command's positional argument, such as NODE in `matriarch member remove NODE`.
public struct CommandOperand: Hashable, Sendable {
    /// The placeholder for the operand in the help, such as `NODE`.
    public let value: String
    public let isRequired: Bool
    /// The key under which the operand's value is stored in `Arguments`, next to the values of the flags. A
    /// command must not also have a flag with this name.
    public let key: Flag
    /// Whether the operand may have several values. The values are then joined into one string, with one
    /// value on each line.
    public let isRepeated: Bool

    init(_ key: Flag, _ value: String? = nil, required: Bool = true, isRepeated: Bool = false) {
        self.value = value ?? key.rawValue.uppercased()
        (self.key, isRequired, self.isRepeated) = (key, required, isRepeated)
    }

    var usage: String { (isRequired ? value : "[\(value)]") + (isRepeated ? "…" : "") }
}

/// The declaration of one `matriarch` command. The argument parser, the help and the agent's permission check
/// are all derived from this declaration.
public struct CommandDefinition: Hashable, Sendable {
    /// The process that executes a command.
    public enum ExecutionLocation: Hashable, Sendable {
        /// The `matriarch` program executes the command itself, and needs no running agent.
        case program
        /// The agent on this node executes the command.
        case agent
        /// The agent on this node forwards the command to the Raft leader, which executes it.
        case leader
    }

    public let id: CommandID
    public private(set) var aliases: [String] = []
    public let summary: String
    /// The help text that follows the summary. It says what a user should know before running the command.
    public let details: String
    public private(set) var operand: CommandOperand?
    public private(set) var flags: [CommandFlag] = []
    /// Whether the command only reads, so that any user of the machine may run it. Otherwise only root and
    /// the agent's user may run the command.
    public private(set) var isReadOnly = false
    public let place: ExecutionLocation
    /// The exit codes that the command can return, in addition to `usage` and `configuration`, which every
    /// command can return.
    public private(set) var exits: [ExitCode] = [.done, .refused, .unreachable, .tryAgain, .notPermitted]
    /// Whether the command accepts extra arguments and passes them to another program, as `connect` does with
    /// psql.
    public private(set) var takesRest = false

    /// The command's name, which has one or two words, such as `status` or `member list`.
    public var name: String { id.rawValue }

    /// Returns whether a request to the agent for this command may contain `argument`.
    public func takes(_ argument: Flag) -> Bool {
        flag(argument.rawValue) != nil || operand?.key == argument
            || CommandTable.internalArguments[id]?.contains(argument) == true
    }

    /// The command's own flags, followed by the flags that every command accepts.
    var allFlags: [CommandFlag] { flags + CommandTable.commonFlags }

    public func flag(_ name: String) -> CommandFlag? { allFlags.first { $0.name == name } }
}

/// The declarations of all `matriarch` commands, with their flags and help texts.
public enum CommandTable {
    /// The flags that every command accepts.
    public static let commonFlags = [
        CommandFlag(
            .config, "FILE", help: "the configuration file (default: \(ConfigurationSources.standardPath))"),
        CommandFlag(.json, help: "print the result as JSON, including errors"),
        CommandFlag(.help, help: "print this help"),
    ]

    public static let all = Array(
        [
            cluster, membership, maintenance, settings, accounts, access, sessions, certificates, rotation,
            backups,
            upgrade, migration, tools,
        ].joined())

    static let valueFlags = all.flatMap(\.allFlags).filter { $0.value != nil }

    static let queryExits: [ExitCode] = [.done, .refused, .unreachable, .notPermitted]
    static let retryExits: [ExitCode] = [.done, .refused, .unreachable, .tryAgain]
    static let noWait = CommandFlag(.noWait, help: "return as soon as the operation has started")
    static let dryRun = CommandFlag(.dryRun, help: "show what would be done, and change nothing")
    static let unasked = CommandFlag(.yes, help: "do not ask for confirmation")
    static let neverAsked = CommandFlag(
        .yes, help: "has no effect, because this command never asks for confirmation")
    private static let yes = CommandFlag(.yes, help: "accept the data loss without a confirmation prompt")
    private static let consent = CommandFlag(
        .yes, help: "do not ask for confirmation, even if automatic failover becomes impossible")
    private static let at = CommandFlag(
        .at, "TIME", help: "schedule for a later time: '2026-12-18 02:00', '02:00' or 'in 2h'")
    private static let target = CommandFlag(
        .to, "NODE", help: "the member to promote (default: the best candidate)")

    private static let cluster = [
        CommandDefinition(
            id: .status, summary: "Show the cluster and its members.",
            details: """
                Shows the primary, its lease (its time-limited permission to accept writes) and the
                synchronous standbys. One line for each member follows. With NODE, shows only that member, in
                full detail.

                With --check, the cluster is healthy if the primary accepts writes and every standby is
                streaming. Every member must also be reachable, be in the state `started`, and pass the checks
                that `matriarch checks` lists. This command runs those checks again.

                The result of --check does not depend on replication lag, `matriarch pause` or the number of
                voters. It also ignores the machine's own health (the check named vm) and unreachable
                proxy-only members.
                """,
            operand: CommandOperand(.node, required: false),
            flags: [
                CommandFlag(.watch, help: "refresh the output every second, until interrupted"),
                CommandFlag(.wide, help: "add each member's address, LSN and synchronous state"),
                CommandFlag(.check, help: "exit with 1 unless the cluster is writable and healthy"),
            ],
            isReadOnly: true, place: .agent, exits: queryExits),
        CommandDefinition(
            id: .alarms, summary: "List the current alarms, each with its cause and remedy.",
            details: """
                An alarm is a problem that needs an operator. The command exits with 1 if there is an alarm.
                To see warnings as well, run `matriarch status`.

                With --test, each member that has a hook calls it with the arguments `alarm test TEXT`,
                exactly as for a real alarm. The command then exits with 1 if a call fails, if a member can't
                be asked, or if no member has a hook. Only root and the agent's user may use --test.
                """,
            flags: [CommandFlag(.test, help: "call the hook of each member with a test alarm")],
            isReadOnly: true, place: .agent, exits: queryExits),
        CommandDefinition(
            id: .checks, aliases: ["checks list"],
            summary: "List the health checks of all members, with their results.",
            details: """
                Shows the result of each check and how long ago it ran. There are checks of Postgres (pg), of
                the machine (vm) and of the member's role. There are also readiness checks, which test whether
                the member could work both as primary and as standby. With NODE, shows only that member. The
                command exits with 1 if a check fails.
                """,
            operand: CommandOperand(.node, required: false),
            flags: [CommandFlag(.now, help: "run the readiness checks again before listing them")],
            isReadOnly: true, place: .agent, exits: queryExits),
        CommandDefinition(
            id: .explain, summary: "Explain how the primary was chosen, and which standby could be promoted.",
            details: """
                Shows what blocks writes, if anything does, and what to do about it. For each member, lists
                the reasons why it could or could not be promoted now. Also shows what would happen if a
                machine were lost. With NODE, shows only that member, in full detail.
                """,
            operand: CommandOperand(.node, required: false), isReadOnly: true, place: .agent,
            exits: queryExits),
        CommandDefinition(
            id: .failover, aliases: ["switchover"], summary: "Make another member the primary.",
            details: """
                If the primary is healthy, the command performs a switchover: a planned change of the primary.
                If there is no primary, the command waits for the automatic failover and reports what the
                failover is waiting for. It prints each step as it happens. Only a healthy member of the
                primary region can become the primary.

                You can schedule a switchover with --at. With --abort, you can cancel a switchover until it
                begins to make new client connections wait.

                With asynchronous replication, even an automatic failover can lose the newest commits. If no
                standby is promoted because acknowledged commits could be lost, --force promotes one anyway.
                The command then shows what may be lost and asks for confirmation. Even with --force, a
                majority of the voters must be reachable. If the majority is permanently lost, see `matriarch
                quorum force`.
                """,
            flags: [
                target,
                CommandFlag(.region, "REGION", help: "the same as `matriarch region move REGION`"),
                CommandFlag(
                    .at, "TIME", help: "schedule a switchover for '2026-12-18 02:00', '02:00' or 'in 2h'"),
                CommandFlag(.abort, help: "cancel a scheduled switchover, or one that has only just begun"),
                dryRun, CommandFlag(.force, help: "promote a standby even if commits may be lost"), yes,
                noWait,
            ],
            place: .leader),
        CommandDefinition(
            id: .quorumForce, summary: "Recover from the permanent loss of a majority of the voters.",
            details: """
                Run this command on a surviving member. The members that it can reach become the whole
                cluster, and the one with the most WAL is promoted. The command first shows what will be lost
                and asks for confirmation. If a lost node comes back later, it joins as a new member.

                Never use this command during a network partition, when the other members may still be
                running. That causes a split brain, in which the old primary may keep accepting writes until
                it learns of the new one. The new primary never gets those writes. The old primary's agent
                later tries to save up to 1 GB of their WAL next to its data directory, by default in
                postgres.diverged.
                """,
            flags: [
                CommandFlag(.region, "REGION", help: "the new primary region (default: the current one)"),
                CommandFlag(
                    .without, "NODES",
                    help: "proceed only if exactly these members are unreachable, for example pg1,pg2"),
                dryRun, yes, noWait,
            ],
            place: .agent),
        CommandDefinition(
            id: .regionMove, summary: "Move the primary and the voters to another region.",
            details: """
                Makes REGION the primary region, without data loss. First, members in REGION become the
                synchronous standbys. Then they become the voters. Finally, a switchover makes one of them the
                primary. The members of the former primary region continue as standbys.

                If a process fails during the move, the cluster finishes or aborts the move by itself. While
                the move is running, repeat the same command to continue watching its progress. You can cancel
                the move with `matriarch failover --abort` as long as the old primary still accepts writes.
                """,
            operand: CommandOperand(.region), flags: [target, dryRun, yes, noWait], place: .leader),
    ]

    private static let membership = [
        CommandDefinition(
            id: .memberList, summary: "List the members.",
            details: """
                Shows each member's name, address, region, kind (data, witness or proxy) and tags, and whether
                it is a voter.
                """,
            isReadOnly: true, place: .agent, exits: queryExits),
        CommandDefinition(
            id: .memberRemove, summary: "Remove a member from the cluster permanently.",
            details: """
                Drops the replication slot of NODE and terminates its replication connection. If NODE is a
                voter, another member becomes a voter in its place, if one is available. The removed node
                stops its Postgres and cannot rejoin the cluster. Its data directory is not deleted.

                The command refuses to remove the primary, and refuses a removal that would leave no majority
                of the voters. If the removal would make automatic failover impossible, the command asks for
                confirmation.
                """,
            operand: CommandOperand(.node), flags: [dryRun, consent, noWait], place: .leader),
        CommandDefinition(
            id: .memberPromoteVoter, summary: "Make a member a voter.",
            details: """
                A voter takes part in electing the leader, and only a voter can be the primary. New members of
                the primary region normally become voters automatically, so this command is mainly for undoing
                `matriarch member demote-voter`. The number of voters must stay odd, so the command is refused
                if it would leave an even number.
                """,
            operand: CommandOperand(.node), flags: [noWait], place: .leader),
        CommandDefinition(
            id: .memberDemoteVoter, summary: "Make a member a non-voter.",
            details: """
                NODE remains a standby, but is never promoted in a failover. Another member becomes a voter in
                its place, if one is available. Otherwise a second voter also loses its vote, so that the
                number of voters stays odd. If the change would make automatic failover impossible, the
                command asks for confirmation.
                """,
            operand: CommandOperand(.node), flags: [dryRun, consent, noWait], place: .leader),
    ]

    private static let maintenance = [
        CommandDefinition(
            id: .reinit, summary: "Clone a standby again from a new base backup.",
            details: """
                Use this command when you no longer trust the data of a standby. If the disk has room for both
                copies, the old data directory is kept until the new one is valid. The command is refused for
                the primary.
                """,
            operand: CommandOperand(.node), flags: [noWait], place: .leader),
        CommandDefinition(
            id: .restart, summary: "Restart Postgres, on one member or on all.",
            details: """
                Restarts Postgres on NODE, or on this node if you give no NODE. Settings that need a restart
                then take effect. A primary is restarted in place, without a switchover, so its clients wait
                or are disconnected during the restart.

                With --rolling, the command restarts the standbys one at a time and waits for each to come
                back. It then switches over to a standby and restarts the former primary. While an unlogged
                table has rows, it restarts the primary in place instead, because a switchover would empty
                that table.
                """,
            operand: CommandOperand(.node, required: false),
            flags: [
                CommandFlag(.rolling, help: "restart all members one at a time, the primary last"), at,
                CommandFlag(.abort, help: "cancel the scheduled restart of NODE, or all scheduled restarts"),
            ],
            place: .agent),
        CommandDefinition(
            id: .pause, summary: "Suspend automatic failover until `matriarch resume`.",
            details: """
                Puts the cluster into maintenance mode. Matriarch then performs no automatic failover or
                switchover, and adds no new voters. Standbys continue to stream.

                Protection against split brain (fencing) stays active during a pause. A primary that loses
                contact with a majority of the voters is stopped, and starts again when the majority is back.
                """,
            flags: [
                CommandFlag(
                    .for, "DURATION", help: "resume automatically after this time, such as 30min or 1h")
            ],
            place: .leader),
        CommandDefinition(
            id: .resume, summary: "End a pause and turn automatic failover on again.",
            details: """
                Ends the maintenance mode that `matriarch pause` started. A majority of the voters must be
                reachable.
                """,
            place: .leader),
    ]

    private static let tools = [
        CommandDefinition(
            id: .url, summary: "Print the URL that an application connects to.",
            details: """
                The URL lists the proxy port of every member, the nearest member first. It contains no
                password. Each of these ports routes connections to the primary. With --readonly, the URL
                lists the read-only ports, which route to the nearest standby that is not lagging.
                """,
            flags: [
                CommandFlag(
                    .user, "ROLE", help: "the role to connect as (default: the setting operator_role)"),
                CommandFlag(.database, "NAME", help: "the database to connect to (default: postgres)"),
                CommandFlag(.readonly, help: "print a URL for read-only sessions"),
                CommandFlag(
                    .region, "REGION", help: "the application's region, whose members are listed first"),
                urlFormat, urlHost,
            ],
            isReadOnly: true, place: .agent, exits: queryExits),
        CommandDefinition(
            id: .connect, summary: "Run psql on the primary.",
            details: """
                Connects through the proxy port of this node, as the role in the setting operator_role.
                Arguments after -- are passed to psql, and environment variables such as PGDATABASE and PGUSER
                apply as usual. Root and the agent's user do not need a password. If operator_role cannot log
                in, because of the access rules or a changed password, psql connects as admin_role instead.
                """,
            place: .program, exits: [.done, .refused], takesRest: true),
        CommandDefinition(
            id: .events, summary: "Show the history of the cluster, merged from all members.",
            details: """
                Each failover is shown as one entry, with its cause and the duration of each phase. Every
                member stores its newest events, and keeps them across restarts. To see the events of a
                removed member, run the command on that member's machine.
                """,
            flags: [
                CommandFlag(.all, help: "show all events, including each step of a successful failover"),
                CommandFlag(.follow, help: "keep printing new events, until interrupted"),
                CommandFlag(
                    .since, "TIME",
                    help: "show only events since TIME: 2h (two hours ago) or 2026-11-21T02:00 (UTC)"),
                CommandFlag(.node, "NODE", help: "show only the events that NODE recorded"),
            ],
            isReadOnly: true, place: .agent, exits: queryExits),
        CommandDefinition(
            id: .doctor,
            summary: "Check for current problems, and for problems that would affect a failover.",
            details: """
                On all members, checks the settings, the ports (in both directions), clocks, cluster secret,
                disks, and kernel settings and limits. It also checks Postgres, replication slots, replication
                lag and versions. It prints a remedy for each finding. If no agent runs on this machine, it
                checks only this machine.

                The command exits with 1 if it finds a warning or an alarm. Two warnings do not affect the
                exit code, because you may have chosen that setup. One says that a superuser can log in with a
                password from any address. The other says that replication does not use TLS.
                """,
            isReadOnly: true, place: .agent, exits: [.done, .refused]),
        CommandDefinition(
            id: .secretCreate, summary: "Generate a new cluster secret and write it to a file.",
            details: """
                Members use the cluster secret to authenticate to each other. The file is created with mode
                0600, and an existing file is never overwritten. Copy the file to every member over a secure
                channel, because anyone who has the secret can join the cluster.
                """,
            flags: [
                CommandFlag(
                    .output, "FILE", help: "the file to write (default: the setting cluster_secret_file)")
            ],
            place: .program, exits: [.done, .refused, .notPermitted]),
    ]

    /// The internal requests that the `matriarch` program sends to the agent, and that a user cannot type.
    /// The dry run of a membership change is a separate request, which the program of release 0.6 sends too.
    static let requests = [
        CommandDefinition(
            id: .memberPreview, summary: "Internal: preview the removal of a member or of its vote.",
            details: "",
            operand: CommandOperand(.node),
            flags: [
                CommandFlag(
                    .command, "NAME", help: "the command to preview: member remove or member demote-voter")
            ],
            isReadOnly: true, place: .agent),
        CommandDefinition(
            id: .accountRequest, summary: "Internal: ask the primary's agent to manage roles or databases.",
            details: "", flags: [CommandFlag(.matter, "JSON", help: "the request, as JSON")],
            place: .agent),
    ]

    /// Returns the declaration of the command or internal request called `name`, or nil if there is none. The
    /// agent uses this to look up a request that arrives on its control socket.
    static func request(_ name: String) -> CommandDefinition? {
        entry(name) ?? requests.first { $0.name == name }
    }

    /// Returns the declaration of the command whose name or alias is `name`, or nil if there is no such
    /// command.
    public static func entry(_ name: String) -> CommandDefinition? {
        all.first { $0.name == name || $0.aliases.contains(name) }
    }
}

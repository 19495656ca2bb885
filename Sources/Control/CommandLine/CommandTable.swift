internal import Config

/// An option of a command.
public struct CommandFlag: Hashable, Sendable {
    public let id: Flag
    /// Without the dashes: `to`.
    public var name: String { id.rawValue }
    /// What stands for its value in the help (`NODE`); nil for a switch.
    public let value: String?
    public let help: String

    /// It may be given several times, and its values travel as lines.
    let isRepeated: Bool

    init(_ id: Flag, _ value: String? = nil, help: String, repeated: Bool = false) {
        (self.id, self.value, self.help, isRepeated) = (id, value, help, repeated)
    }

    /// `--to NODE`.
    var usage: String { "--\(name)" + (value.map { " \($0)" } ?? "") }
}

/// A word that follows a command's name: `matriarch member remove NODE`.
public struct CommandOperand: Hashable, Sendable {
    /// `NODE`.
    public let value: String
    public let isRequired: Bool
    /// Under which name it travels with the flags; no command has a flag of that name, too.
    public let key: Flag
    /// One or more, which travel as lines.
    public let isRepeated: Bool

    init(_ key: Flag, _ value: String? = nil, required: Bool = true, isRepeated: Bool = false) {
        self.value = value ?? key.rawValue.uppercased()
        (self.key, isRequired, self.isRepeated) = (key, required, isRepeated)
    }

    var usage: String { (isRequired ? value : "[\(value)]") + (isRepeated ? "…" : "") }
}

/// A command of `matriarch`: the one truth for its parser, its help and the agent's check of permissions.
public struct CommandEntry: Hashable, Sendable {
    public enum Place: Hashable, Sendable {
        /// By the program itself; no agent is needed.
        case program
        /// By the agent of this node.
        case agent
        /// By the leader; the agent of this node passes it on.
        case leader
    }

    public let id: CommandID
    public private(set) var aliases: [String] = []
    public let summary: String
    /// What else a person should know before running it.
    public let details: String
    public private(set) var operand: CommandOperand?
    public private(set) var flags: [CommandFlag] = []
    /// Any user of the machine may run it; otherwise only root and the agent's user may.
    public private(set) var isReadOnly = false
    public let place: Place
    /// What it may exit with, besides `usage` and `configuration`.
    public private(set) var exits: [ExitCode] = [.done, .refused, .unreachable, .tryAgain, .notPermitted]
    /// All other words are for another program.
    public private(set) var takesRest = false

    /// One or two words.
    public var name: String { id.rawValue }

    /// Whether a request may carry an argument of that name.
    public func takes(_ argument: Flag) -> Bool {
        flag(argument.rawValue) != nil || operand?.key == argument
            || CommandTable.drawnArguments[id]?.contains(argument) == true
    }

    /// The table's flags and the common ones.
    var allFlags: [CommandFlag] { flags + CommandTable.commonFlags }

    public func flag(_ name: String) -> CommandFlag? { allFlags.first { $0.name == name } }
}

public enum CommandTable {
    /// Taken by every command.
    public static let commonFlags = [
        CommandFlag(
            .config, "FILE", help: "settings file; \(ConfigurationSources.standardPath) when left out"),
        CommandFlag(.json, help: "print JSON, also for a refusal or a failure"),
        CommandFlag(.help, help: "print this help"),
    ]

    public static let all = Array(
        [
            cluster, membership, care, settings, accounts, access, sessions, certificates, rotation, backups,
            upgrade, migration, tools,
        ].joined())

    static let valueFlags = all.flatMap(\.allFlags).filter { $0.value != nil }

    static let queryExits: [ExitCode] = [.done, .refused, .unreachable, .notPermitted]
    static let retryExits: [ExitCode] = [.done, .refused, .unreachable, .tryAgain]
    static let noWait = CommandFlag(.noWait, help: "return once it has begun")
    static let dryRun = CommandFlag(.dryRun, help: "only say what would be done")
    static let unasked = CommandFlag(.yes, help: "do not ask")
    static let neverAsked = CommandFlag(.yes, help: "accepted for scripts; nothing is asked")
    private static let yes = CommandFlag(.yes, help: "agree to the loss without being asked, for scripts")
    private static let consent = CommandFlag(.yes, help: "do not ask before automatic failover ends")
    private static let at = CommandFlag(
        .at, "TIME", help: "not now but then: '2026-12-18 02:00', '02:00' or 'in 2h'")
    private static let target = CommandFlag(
        .to, "NODE", help: "the member to promote; the best one when left out")

    private static let cluster = [
        CommandEntry(
            id: .status, summary: "Show the cluster and its members.",
            details: """
                The primary, its lease and the synchronous standbys, then one line per member. With NODE only
                that member, in full.

                For --check the cluster is whole when every member is reachable, in state started, does its
                work and is ready. Each member tries its readiness anew for that: see `matriarch checks`. Lag,
                a pause, the number of voters, the vm check and unreachable proxy members do not count.
                """,
            operand: CommandOperand(.node, required: false),
            flags: [
                CommandFlag(.watch, help: "show it again each second, until interrupted"),
                CommandFlag(.wide, help: "add each member's address, LSN and synchronous state"),
                CommandFlag(.check, help: "exit with 1 unless the cluster is writable and whole"),
            ],
            isReadOnly: true, place: .agent, exits: queryExits),
        CommandEntry(
            id: .alarms, summary: "Say what is wrong now, with cause and remedy.",
            details: "Exits with 1 if there is an alarm. `matriarch status` has the warnings too.",
            isReadOnly: true, place: .agent, exits: queryExits),
        CommandEntry(
            id: .checks, aliases: ["checks list"], summary: "List every check of every member.",
            details: """
                Each check with its result and its age: those of Postgres (pg), of the machine (vm) and of the
                role, and what the member has tried to prove that it is ready. With NODE only that member.
                Exits with 1 if a check fails.
                """,
            operand: CommandOperand(.node, required: false),
            flags: [CommandFlag(.now, help: "have the members try their readiness again first")],
            isReadOnly: true, place: .agent, exits: queryExits),
        CommandEntry(
            id: .explain, summary: "Say why the primary is the primary, and which standby could be promoted.",
            details: """
                What blocks writes and what to do about it, for each member every reason why it could or could
                not be promoted now, and what the loss of a machine would do. With NODE only that member, in
                full.
                """,
            operand: CommandOperand(.node, required: false), isReadOnly: true, place: .agent,
            exits: queryExits),
        CommandEntry(
            id: .failover, aliases: ["switchover"], summary: "Make another member the primary.",
            details: """
                A switchover while the primary is healthy. Without a primary it waits for the automatic
                failover, and says what that is waiting for. Prints the steps as they happen. Only healthy
                members of the primary region are considered.

                Where no standby is promoted because acknowledged commits could be lost, --force promotes one
                all the same. It says first what is lost, and asks. A majority of the voters must still be
                reachable: see `matriarch quorum force`.
                """,
            flags: [
                target,
                CommandFlag(.region, "REGION", help: "as `matriarch region move REGION`"),
                at,
                CommandFlag(
                    .abort, help: "cancel a switchover that has not stopped the primary yet, or is scheduled"
                ),
                dryRun, CommandFlag(.force, help: "promote a standby though commits may be lost"), yes,
                noWait,
            ],
            place: .leader),
        CommandEntry(
            id: .quorumForce, summary: "Recover from the permanent loss of a majority of the voters.",
            details: """
                Run it on a surviving member. The members that it can reach become the cluster, and the one
                with the most WAL is promoted; it says first what is lost, and asks. Never use it in a network
                partition: that is a split brain, and what the other side writes until it learns of it is set
                aside. A node that comes back joins as a new member.
                """,
            flags: [
                CommandFlag(.region, "REGION", help: "the new primary region; the present one when left out"),
                CommandFlag(
                    .without, "NODES", help: "only if exactly these, such as pg1,pg2, are unreachable"),
                dryRun, yes, noWait,
            ],
            place: .agent),
        CommandEntry(
            id: .regionMove, summary: "Move the primary and the voters to another region.",
            details: """
                The synchronous standbys move first, then the voters, then the primary: one switchover, with
                nothing lost. The members of the former region go on as standbys. If a process fails on the
                way, the cluster finishes or aborts the move by itself; the same command, given again, goes on
                watching. Until the primary stops, `matriarch failover --abort` cancels the move.
                """,
            operand: CommandOperand(.region), flags: [target, dryRun, noWait], place: .leader),
    ]

    private static let membership = [
        CommandEntry(
            id: .memberList, summary: "List the members.",
            details: "Name, address, region, kind, vote and tags of each member.",
            isReadOnly: true, place: .agent, exits: queryExits),
        CommandEntry(
            id: .memberRemove, summary: "Remove a member from the cluster permanently.",
            details: """
                Another member votes in its place where there is one, its replication slot is dropped, and its
                replication is ended. A removed node stops its Postgres and cannot rejoin; its data directory
                stays. Refused for the primary, and where no majority of the voters would be left. On a
                terminal it asks before it ends automatic failover.
                """,
            operand: CommandOperand(.node), flags: [dryRun, consent, noWait], place: .leader),
        CommandEntry(
            id: .memberPromoteVoter, summary: "Make a member a voter.",
            details: """
                The number of voters stays odd, since one more tolerates no more failures. A new member of the
                primary region becomes a voter by itself; this is for one that was demoted.
                """,
            operand: CommandOperand(.node), flags: [noWait], place: .leader),
        CommandEntry(
            id: .memberDemoteVoter, summary: "Make a member a non-voter.",
            details: """
                It stays a standby, but is never promoted. Another member votes in its place where there is
                one; otherwise one more voter loses its vote, so that the number stays odd. On a terminal it
                asks before it ends automatic failover.
                """,
            operand: CommandOperand(.node), flags: [dryRun, consent, noWait], place: .leader),
    ]

    private static let care = [
        CommandEntry(
            id: .reinit, summary: "Clone a standby again from a new base backup.",
            details: """
                For data that is no longer trusted. The old data directory is kept until the new one is valid,
                where there is room for both. Refused for the primary.
                """,
            operand: CommandOperand(.node), flags: [noWait], place: .leader),
        CommandEntry(
            id: .restart, summary: "Restart Postgres, on one member or on all.",
            details: """
                Without NODE on this one. A primary is restarted in place: clients wait or are disconnected
                meanwhile. --rolling restarts the standbys one by one and waits for each, then switches over
                and restarts the former primary. Settings that wait for a restart take effect.
                """,
            operand: CommandOperand(.node, required: false),
            flags: [
                CommandFlag(.rolling, help: "all members, one after the other, the primary last"), at,
                CommandFlag(.abort, help: "cancel the scheduled restart of NODE, or all scheduled restarts"),
            ],
            place: .agent),
        CommandEntry(
            id: .pause, summary: "Suspend automatic failover until `matriarch resume`.",
            details: """
                Maintenance mode: no automatic failover, switchover or new voters; standbys go on streaming.
                The lease still applies: a primary that loses its majority stops, and starts again when the
                majority is back.
                """,
            flags: [CommandFlag(.for, "DURATION", help: "end by itself after this, such as 30min or 1h")],
            place: .leader),
        CommandEntry(
            id: .resume, summary: "End a pause.",
            details: "Turns automatic failover on again. Needs a majority of the voters.",
            place: .leader),
    ]

    private static let tools = [
        CommandEntry(
            id: .url, summary: "Print the URL that an application connects to.",
            details: """
                It names the proxy port of every member, the nearest first, and no password. Any of them leads
                to the primary; with --readonly to the nearest standby that keeps up.
                """,
            flags: [
                CommandFlag(.user, "ROLE", help: "whom to connect as; operator_role when left out"),
                CommandFlag(.database, "NAME", help: "postgres when left out"),
                CommandFlag(.readonly, help: "for sessions that only read"),
                CommandFlag(.region, "REGION", help: "where the application runs"),
                urlFormat, urlHost,
            ],
            isReadOnly: true, place: .agent, exits: queryExits),
        CommandEntry(
            id: .connect, summary: "Run psql on the primary.",
            details: """
                Through the proxy port of this node, as operator_role. What follows -- is for psql, and
                variables such as PGDATABASE and PGUSER count. Root and the agent's user need no password.
                If the access rules or a changed password refuse that role, psql connects as admin_role.
                """,
            place: .program, exits: [.done, .refused], takesRest: true),
        CommandEntry(
            id: .events, summary: "Show the history of the cluster, merged from all members.",
            details: """
                Each failover is one entry, with its cause and the time that every phase took. Members keep
                their newest events over restarts. A removed member keeps its own: ask for them there.
                """,
            flags: [
                CommandFlag(.all, help: "every event, also the steps of a failover that went well"),
                CommandFlag(.follow, help: "go on with new events, until interrupted"),
                CommandFlag(.since, "TIME", help: "only from then on: 2h, or 2026-11-21T02:00 (UTC)"),
                CommandFlag(.node, "NODE", help: "only what this member recorded"),
            ],
            isReadOnly: true, place: .agent, exits: queryExits),
        CommandEntry(
            id: .doctor, summary: "Check for problems that hurt now or would in a failover.",
            details: """
                Checks settings, ports in both directions, clocks, secret, disks, kernel and limits, Postgres,
                slots, replication lag and versions on all members, and gives a remedy for each finding. Where
                no agent runs it checks this machine alone. Exits with 1 on a warning or an alarm, except for
                two warnings of what may be intended: a superuser whose password works from anywhere, and
                replication without TLS.
                """,
            isReadOnly: true, place: .agent, exits: [.done, .refused]),
        CommandEntry(
            id: .secretCreate, summary: "Write a new cluster secret.",
            details: """
                The file is made with mode 0600 and never overwritten. Copy it to every member over a channel
                that you trust: anyone who has it can join the cluster.
                """,
            flags: [
                CommandFlag(.output, "FILE", help: "where to; the setting cluster_secret_file when left out")
            ],
            place: .program, exits: [.done, .refused, .notPermitted]),
    ]

    /// What only the command line asks of the agent. The dry run of a change of the members is a request of
    /// its own, so that an agent without dry runs can never take it for the change.
    static let requests = [
        CommandEntry(
            id: .memberPreview, summary: "Say what a change of the members would do.",
            details: "",
            operand: CommandOperand(.node),
            flags: [CommandFlag(.command, "NAME", help: "member remove, or member demote-voter")],
            isReadOnly: true, place: .agent),
        CommandEntry(
            id: .accountRequest, summary: "Have the primary's agent work on roles or databases.",
            details: "", flags: [CommandFlag(.matter, "JSON", help: "what to do")],
            place: .agent),
    ]

    /// The entry of a request on the control socket.
    static func request(_ name: String) -> CommandEntry? { entry(name) ?? requests.first { $0.name == name } }

    /// The entry of a name or an alias.
    public static func entry(_ name: String) -> CommandEntry? {
        all.first { $0.name == name || $0.aliases.contains(name) }
    }
}

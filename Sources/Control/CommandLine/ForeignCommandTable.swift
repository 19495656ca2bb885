/// What users of patronictl and repmgr type. Only a command line that our own table refuses is looked up
/// here, so no entry changes the meaning of one of our commands.
enum ForeignCommandTable {
    static let all = adding(patroniFlags, to: patroni) + adding(repmgrFlags, to: repmgr) + [logs]

    static let settingsAdvice = """
        use matriarch config set KEY=VALUE to change Postgres settings, lease_duration (Patroni's ttl), \
        synchronous_mode (off, quorum, quorum_strict) or maximum_lag_on_failover. To change pg_hba rules, \
        use matriarch access set FILE
        """

    private static func adding(_ flags: [ForeignCommand.Flag], to foreignCommands: [ForeignCommand])
        -> [ForeignCommand]
    {
        foreignCommands.map { foreign in
            var foreign = foreign
            foreign.flags += flags
            return foreign
        }
    }

    /// The other tool's file or address may lead to another cluster than this machine's.
    private static let local = ForeignCommand.Flag.Effect.refused(
        "omit this flag: matriarch always connects to the agent on this machine. If "
            + "matriarch.conf is not in the default place, use --config FILE")

    private static let logs = ForeignCommand(
        "logs",
        advice: """
            use: matriarch events (history of the cluster), journalctl -u matriarchd (agent's log), \
            journalctl -u matriarch-guard (server log)
            """)

    // MARK: patronictl

    private static let patroniFlags = [
        ForeignCommand.Flag("-c --config-file -d --dcs-url --dcs =", local),
        ForeignCommand.Flag("-k --insecure", .ignored),
        ForeignCommand.Flag("--group =", .refused("omit this flag: Matriarch has no Citus groups")),
    ]

    private static let format = ForeignCommand.Flag(
        "-f --format =", .choice(["json": ["--json"], "pretty": []], otherwise: "use: --json"))
    private static let watch = ForeignCommand.Flag("-W -w --watch", .watch)
    private static let unasked = ForeignCommand.Flag("--force", .ignored)
    private static let wait = ForeignCommand.Flag("--wait", .ignored)
    private static let scheduled = ForeignCommand.Flag("--scheduled =", .scheduled)
    private static let byName = ForeignCommand.Flag.Effect.refused(
        "omit this flag: name the member to restart, or use --rolling to restart all members; "
            + "`matriarch status` shows roles and pending restarts")

    private static let handOver = [
        ForeignCommand.Flag("--candidate =", .becomes(.to)),
        ForeignCommand.Flag("--leader --primary --master =", .primary),
        ForeignCommand.Flag("--force", .force), scheduled,
    ]

    private static let patroni = [
        ForeignCommand(
            "list", runs: "status", .cluster,
            flags: [
                format, watch, ForeignCommand.Flag("-e --extended", .becomes(.wide)),
                ForeignCommand.Flag("-t --timestamp", .ignored),
            ]),
        ForeignCommand("topology", runs: "status --wide", .cluster, flags: [watch]),
        ForeignCommand("history", runs: "events", .cluster, flags: [format]),
        ForeignCommand("show-config", runs: "config show", .cluster),
        ForeignCommand(
            "edit-config", runs: "config set", .cluster,
            flags: [
                ForeignCommand.Flag("-p --pg =", .setting(prefix: "")),
                ForeignCommand.Flag("-s --set =", .setting(prefix: "postgresql.parameters.")),
                ForeignCommand.Flag("--apply --replace =", .refused(settingsAdvice)),
                ForeignCommand.Flag("-q --quiet", .ignored), unasked,
            ]),
        ForeignCommand("switchover", runs: "switchover", .clusterOrTarget, flags: handOver),
        ForeignCommand("failover", runs: "failover", .clusterOrTarget, flags: handOver),
        ForeignCommand(
            "restart", runs: "restart", .clusterAndNode,
            flags: [
                scheduled, unasked, ForeignCommand.Flag("--pending --any", byName),
                ForeignCommand.Flag("-r --role --pg-version =", byName),
                ForeignCommand.Flag(
                    "--timeout =",
                    .refused("omit this flag: the setting stop_timeout limits the shutdown time")),
            ]),
        ForeignCommand(
            "reinit", runs: "reinit", .clusterAndNode,
            flags: [
                unasked, wait,
                ForeignCommand.Flag(
                    "--from-leader",
                    .refused("omit this flag: the tag clonefrom selects the member to clone from")),
            ]),
        ForeignCommand(
            "flush", runs: "--abort", .flush,
            flags: [
                unasked, ForeignCommand.Flag("-r --role =", .refused("use: matriarch restart NODE --abort")),
            ]),
        ForeignCommand("pause", runs: "pause", .cluster, flags: [wait]),
        ForeignCommand("resume", runs: "resume", .cluster, flags: [wait]),
        ForeignCommand(
            "dsn", runs: "url", .cluster,
            flags: [
                ForeignCommand.Flag(
                    "-r --role =",
                    .choice(
                        [
                            "leader": [], "primary": [], "master": [], "replica": ["--readonly"],
                            "standby": ["--readonly"], "any": ["--readonly"],
                        ], otherwise: "use: matriarch url, or matriarch url --readonly")),
                ForeignCommand.Flag(
                    "-m --member =", .refused("use matriarch member list to find the member's address")),
            ]),
        ForeignCommand("query", advice: "use: matriarch connect -- -c 'SQL', which runs psql on the primary"),
        ForeignCommand(
            "version",
            advice: "use: matriarch version; matriarch status --json shows the versions of all members"),
        ForeignCommand(
            "reload",
            advice: "run systemctl reload matriarchd on the node whose matriarch.conf changed; changes "
                + "made with matriarch config set need no reload"),
        ForeignCommand(
            "remove",
            advice: "use: matriarch member remove NODE for one member, or matriarch release to convert "
                + "the cluster to plain Postgres. Matriarch has no DCS to clean up"),
        ForeignCommand(
            "promote-cluster", "demote-cluster",
            advice: "for a standby cluster, use `matriarch cluster promote` or `matriarch cluster "
                + "demote`. To move the primary to another region of the same cluster, use: matriarch "
                + "region move REGION"),
    ]

    // MARK: repmgr

    private static let repmgrFlags = [
        ForeignCommand.Flag(
            "-f --config-file -d --dbname -h --host -p --port -U --username -D --pgdata =", local),
        ForeignCommand.Flag("-b --pg_bindir -L --log-level -S --superuser -R --remote-user =", .ignored),
        ForeignCommand.Flag("-q --quiet -t --terse -v --verbose --log-to-file --compact", .ignored),
        ForeignCommand.Flag("--csv", .refused("use: --json")),
        ForeignCommand.Flag(
            "--node-id =",
            .refused("members have names, not numeric IDs: matriarch member list shows the names")),
    ]

    private static let repmgr = [
        ForeignCommand(
            "cluster show", "service status", "daemon status", runs: "status",
            flags: [ForeignCommand.Flag("--detail", .becomes(.wide))]),
        ForeignCommand("node status", runs: "status --wide"),
        ForeignCommand(
            "cluster event", "cluster events", runs: "events",
            flags: [
                ForeignCommand.Flag("--node-name =", .becomes(.node)),
                ForeignCommand.Flag("--limit =", .refused("use: matriarch events --since 2h")),
                ForeignCommand.Flag(
                    "--event =",
                    .refused("use: matriarch events --all --json, and filter the output by the field kind")),
            ]),
        ForeignCommand("cluster crosscheck", "cluster matrix", runs: "doctor"),
        ForeignCommand(
            "node check", runs: "doctor",
            flags: [
                ForeignCommand.Flag(
                    "--nagios --archive-ready --downstream --upstream --replication-lag --role --slots "
                        + "--missing-slots --repmgrd --data-directory-config",
                    .refused(
                        "this option is not supported. Use matriarch doctor for all checks, or "
                            + "matriarch status --check for monitoring")
                )
            ]),
        ForeignCommand(
            "standby switchover", runs: "switchover", .thisNode,
            flags: [
                ForeignCommand.Flag("--siblings-follow --force-rewind --repmgrd-no-pause", .ignored),
                ForeignCommand.Flag(
                    "--repmgrd-force-unpause",
                    .refused("omit this flag: run matriarch resume before the switchover instead")),
                ForeignCommand.Flag("-F --force", .force),
                ForeignCommand.Flag(
                    "--always-promote",
                    .refused("omit this flag: it is not needed, because a switchover loses no commits")),
            ]),
        ForeignCommand("service pause", "daemon pause", runs: "pause"),
        ForeignCommand("service unpause", "daemon unpause", runs: "resume"),
        ForeignCommand(
            "standby promote",
            advice: "failover is automatic. If no standby is promoted, matriarch explain shows why. To "
                + "choose the new primary yourself, use: matriarch failover --to NODE"),
        ForeignCommand(
            "standby follow", "node rejoin",
            advice: "no command is needed: a member follows the primary automatically, after pg_rewind if "
                + "necessary; see matriarch status"),
        ForeignCommand(
            "standby clone",
            advice: "a new node is cloned automatically when matriarchd starts, if its matriarch.conf has "
                + "the setting peers. To clone an existing member again, use: matriarch reinit NODE"),
        ForeignCommand(
            "primary register", "standby register",
            advice: "no command is needed: a node joins when matriarchd starts; to keep existing data, use: "
                + "matriarch adopt DIR"),
        ForeignCommand(
            "witness register",
            advice: "a witness registers itself. First start matriarchd with node_kind = 'witness'. Then "
                + "check with: matriarch member list"),
        ForeignCommand(
            "primary unregister", "standby unregister", "witness unregister",
            advice: "use: matriarch member remove NODE"),
        ForeignCommand(
            "node service",
            advice: "to restart only Postgres, use: matriarch restart; to control the whole node, use: "
                + "systemctl start|stop|reload matriarchd"),
        ForeignCommand(
            "daemon start", "daemon stop",
            advice: "use: systemctl start|stop matriarchd, which starts and stops Postgres too; to turn off "
                + "only automatic failover, use: matriarch pause"),
        ForeignCommand(
            "cluster cleanup",
            advice: "no command is needed: each member deletes its old events automatically"),
    ]
}

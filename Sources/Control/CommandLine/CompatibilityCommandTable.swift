/// The commands of patronictl and repmgr that `matriarch` recognizes. This table is consulted only for a
/// command line that is not a valid Matriarch command, so no entry can change the meaning of a Matriarch
/// command.
enum CompatibilityCommandTable {
    static let all = adding(patroniFlags, to: patroni) + adding(repmgrFlags, to: repmgr) + [logs]

    static let settingsAdvice = """
        to change a setting, use `matriarch config set KEY=VALUE`. KEY can be a Postgres setting, or a \
        Matriarch setting such as synchronous_mode, maximum_lag_on_failover or lease_duration (which \
        replaces Patroni's ttl). To change pg_hba rules, use `matriarch access set FILE`
        """

    private static func adding(
        _ flags: [CompatibilityCommand.Flag], to foreignCommands: [CompatibilityCommand]
    )
        -> [CompatibilityCommand]
    {
        foreignCommands.map { foreign in
            var foreign = foreign
            foreign.flags += flags
            return foreign
        }
    }

    /// Refuses the flags with which patronictl and repmgr select a configuration file or a server. Ignoring
    /// these flags would be unsafe, because they may refer to a different cluster than the one on this
    /// machine.
    private static let local = CompatibilityCommand.Flag.FlagMapping.refused(
        "The matriarch command always connects to the agent on this machine. If matriarch.conf is "
            + "not in the default place, use --config FILE")

    private static let logs = CompatibilityCommand(
        "logs",
        advice: """
            there is no such command. Use `matriarch events` for the cluster's history, \
            `journalctl -u matriarchd` for the agent's log, or `journalctl -u matriarch-guard` for the \
            server log
            """)

    // MARK: patronictl

    private static let patroniFlags = [
        CompatibilityCommand.Flag("-c --config-file -d --dcs-url --dcs =", local),
        CompatibilityCommand.Flag("-k --insecure", .ignored),
        CompatibilityCommand.Flag("--group =", .refused("Matriarch has no Citus groups")),
    ]

    private static let format = CompatibilityCommand.Flag(
        "-f --format =",
        .choice(
            ["json": ["--json"], "pretty": []],
            otherwise: "this format is not supported. For JSON, use --json"))
    private static let watch = CompatibilityCommand.Flag("-W -w --watch", .watch)
    private static let unasked = CompatibilityCommand.Flag("--force", .ignored)
    private static let wait = CompatibilityCommand.Flag("--wait", .ignored)
    private static let scheduled = CompatibilityCommand.Flag("--scheduled =", .scheduled)
    private static let byName = CompatibilityCommand.Flag.FlagMapping.refused(
        "Name the member to restart, or use --rolling to restart all members. `matriarch status` "
            + "shows roles and pending restarts")

    private static let handOver = [
        CompatibilityCommand.Flag("--candidate =", .becomes(.to)),
        CompatibilityCommand.Flag("--leader --primary --master =", .primary),
        CompatibilityCommand.Flag("--force", .force), scheduled,
    ]

    private static let patroni = [
        CompatibilityCommand(
            "list", runs: "status", .cluster,
            flags: [
                format, watch, CompatibilityCommand.Flag("-e --extended", .becomes(.wide)),
                CompatibilityCommand.Flag("-t --timestamp", .ignored),
            ]),
        CompatibilityCommand("topology", runs: "status --wide", .cluster, flags: [watch]),
        CompatibilityCommand("history", runs: "events", .cluster, flags: [format]),
        CompatibilityCommand("show-config", runs: "config show", .cluster),
        CompatibilityCommand(
            "edit-config", runs: "config set", .cluster,
            flags: [
                CompatibilityCommand.Flag("-p --pg =", .setting(prefix: "")),
                CompatibilityCommand.Flag("-s --set =", .setting(prefix: "postgresql.parameters.")),
                CompatibilityCommand.Flag("--apply --replace =", .refused("Instead, \(settingsAdvice)")),
                CompatibilityCommand.Flag("-q --quiet", .ignored), unasked,
            ]),
        CompatibilityCommand("switchover", runs: "switchover", .clusterOrTarget, flags: handOver),
        CompatibilityCommand("failover", runs: "failover", .clusterOrTarget, flags: handOver),
        CompatibilityCommand(
            "restart", runs: "restart", .clusterAndNode,
            flags: [
                scheduled, unasked, CompatibilityCommand.Flag("--pending --any", byName),
                CompatibilityCommand.Flag("-r --role --pg-version =", byName),
                CompatibilityCommand.Flag(
                    "--timeout =",
                    .refused(
                        "To limit how long the shutdown of Postgres may take, use the setting "
                            + "stop_timeout")),
            ]),
        CompatibilityCommand(
            "reinit", runs: "reinit", .clusterAndNode,
            flags: [
                unasked, wait,
                CompatibilityCommand.Flag(
                    "--from-leader",
                    .refused(
                        "To choose a standby to clone from, add clonefrom to the setting tags in "
                            + "that standby's matriarch.conf")),
            ]),
        CompatibilityCommand(
            "flush", runs: "--abort", .flush,
            flags: [
                unasked,
                CompatibilityCommand.Flag(
                    "-r --role =",
                    .refused("To cancel a member's scheduled restart, use `matriarch restart NODE --abort`")),
            ]),
        CompatibilityCommand("pause", runs: "pause", .cluster, flags: [wait]),
        CompatibilityCommand("resume", runs: "resume", .cluster, flags: [wait]),
        CompatibilityCommand(
            "dsn", runs: "url", .cluster,
            flags: [
                CompatibilityCommand.Flag(
                    "-r --role =",
                    .choice(
                        [
                            "leader": [], "primary": [], "master": [], "replica": ["--readonly"],
                            "standby": ["--readonly"], "any": ["--readonly"],
                        ],
                        otherwise: "this role is not supported. Use `matriarch url` for the primary, or "
                            + "`matriarch url --readonly` for a standby")),
                CompatibilityCommand.Flag(
                    "-m --member =", .refused("To find a member's address, use `matriarch member list`")),
            ]),
        CompatibilityCommand(
            "query",
            advice: "there is no such command. To run SQL on the primary with psql, use: "
                + "matriarch connect -- -c 'SQL'"),
        CompatibilityCommand(
            "version",
            advice: "this command takes no cluster or member name. To see the versions of all members, use "
                + "`matriarch status --json`"),
        CompatibilityCommand(
            "reload",
            advice: "there is no such command. After editing matriarch.conf, run `systemctl reload "
                + "matriarchd` on that node. Changes made with matriarch config set need no reload"),
        CompatibilityCommand(
            "remove",
            advice: "there is no such command. Matriarch has no DCS to clean up. To remove one member, use "
                + "`matriarch member remove NODE`. To convert the cluster to plain Postgres, use "
                + "`matriarch release`"),
        CompatibilityCommand(
            "promote-cluster", "demote-cluster",
            advice: "there is no such command. For a standby cluster, use `matriarch cluster promote` or "
                + "`matriarch cluster demote`. To move the primary to another region of the same cluster, "
                + "use `matriarch region move REGION`"),
    ]

    // MARK: repmgr

    private static let repmgrFlags = [
        CompatibilityCommand.Flag(
            "-f --config-file -d --dbname -h --host -p --port -U --username -D --pgdata =", local),
        CompatibilityCommand.Flag(
            "-b --pg_bindir -L --log-level -S --superuser -R --remote-user =", .ignored),
        CompatibilityCommand.Flag("-q --quiet -t --terse -v --verbose --log-to-file --compact", .ignored),
        CompatibilityCommand.Flag("--csv", .refused("For machine-readable output, use --json")),
        CompatibilityCommand.Flag(
            "--node-id =",
            .refused("Members have names, not numeric IDs. `matriarch member list` shows the names")),
    ]

    private static let repmgr = [
        CompatibilityCommand(
            "cluster show", "service status", "daemon status", runs: "status",
            flags: [CompatibilityCommand.Flag("--detail", .becomes(.wide))]),
        CompatibilityCommand("node status", runs: "status --wide"),
        CompatibilityCommand(
            "cluster event", "cluster events", runs: "events",
            flags: [
                CompatibilityCommand.Flag("--node-name =", .becomes(.node)),
                CompatibilityCommand.Flag(
                    "--limit =",
                    .refused(
                        "Limit the events by age instead, for example with "
                            + "`matriarch events --since 2h`")),
                CompatibilityCommand.Flag(
                    "--event =",
                    .refused(
                        "Use `matriarch events --all --json`, and filter the output on the JSON "
                            + "field 'kind'")),
            ]),
        CompatibilityCommand("cluster crosscheck", "cluster matrix", runs: "doctor"),
        CompatibilityCommand(
            "node check", runs: "doctor",
            flags: [
                CompatibilityCommand.Flag(
                    "--nagios --archive-ready --downstream --upstream --replication-lag --role --slots "
                        + "--missing-slots --repmgrd --data-directory-config",
                    .refused(
                        "Use `matriarch doctor` for all checks, or `matriarch status --check` for "
                            + "monitoring")
                )
            ]),
        CompatibilityCommand(
            "standby switchover", runs: "switchover", .thisNode,
            flags: [
                CompatibilityCommand.Flag("--siblings-follow --force-rewind --repmgrd-no-pause", .ignored),
                CompatibilityCommand.Flag(
                    "--repmgrd-force-unpause",
                    .refused("Run `matriarch resume` before the switchover instead")),
                CompatibilityCommand.Flag("-F --force", .force),
                CompatibilityCommand.Flag(
                    "--always-promote",
                    .refused("It is not needed, because a switchover loses no commits")),
            ]),
        CompatibilityCommand("service pause", "daemon pause", runs: "pause"),
        CompatibilityCommand("service unpause", "daemon unpause", runs: "resume"),
        CompatibilityCommand(
            "standby promote",
            advice: "failover is automatic. If no standby is promoted, matriarch explain shows why. To "
                + "choose the new primary yourself, use: matriarch failover --to NODE"),
        CompatibilityCommand(
            "standby follow", "node rejoin",
            advice: "no command is needed. A member follows the primary automatically, after pg_rewind if "
                + "necessary. Check with `matriarch status`"),
        CompatibilityCommand(
            "standby clone",
            advice: "a new node is cloned automatically when matriarchd starts, if its matriarch.conf has "
                + "the setting peers. To clone an existing member again, use: matriarch reinit NODE"),
        CompatibilityCommand(
            "primary register", "standby register",
            advice: "no command is needed. A node joins the cluster when matriarchd starts. To keep the data "
                + "that the node already has, first run `matriarch adopt DIR`"),
        CompatibilityCommand(
            "witness register",
            advice: "a witness registers itself. First start matriarchd with node_kind = 'witness'. Then "
                + "check with: matriarch member list"),
        CompatibilityCommand(
            "primary unregister", "standby unregister", "witness unregister",
            advice: "there is no such command. To remove a member, use `matriarch member remove NODE`"),
        CompatibilityCommand(
            "node service",
            advice: "there is no such command. To restart only Postgres, use `matriarch restart`. To control "
                + "the whole node, use `systemctl start|stop|reload matriarchd`"),
        CompatibilityCommand(
            "daemon start", "daemon stop",
            advice: "there is no such command. Use `systemctl start|stop matriarchd`, which also starts or "
                + "stops Postgres. To turn off only automatic failover, use `matriarch pause`"),
        CompatibilityCommand(
            "cluster cleanup",
            advice: "no command is needed. Each member deletes its old events automatically"),
    ]
}

/// What users of patronictl and repmgr type. Only a command line that our own table refuses is looked up
/// here, so no habit changes the meaning of one of our commands.
enum HabitTable {
    static let all = adding(patroniFlags, to: patroni) + adding(repmgrFlags, to: repmgr) + [logs]

    static let settingsAdvice = """
        use: matriarch config set KEY=VALUE, for Postgres' settings and for lease_duration (Patroni's ttl), \
        synchronous_mode (off, quorum, quorum_strict) and maximum_lag_on_failover; for pg_hba: \
        matriarch access set FILE
        """

    private static func adding(_ flags: [Habit.Flag], to habits: [Habit]) -> [Habit] {
        habits.map { habit in
            var habit = habit
            habit.flags += flags
            return habit
        }
    }

    /// The other tool's file or address may lead to another cluster than this machine's.
    private static let local = Habit.Flag.Effect.refused(
        "leave it out: matriarch asks the agent of this machine, which --config FILE names by its "
            + "matriarch.conf")

    private static let logs = Habit(
        "logs",
        advice: """
            use: matriarch events (history of the cluster), journalctl -u matriarchd (agent's log), \
            journalctl -u matriarch-guard (server log)
            """)

    // MARK: patronictl

    private static let patroniFlags = [
        Habit.Flag("-c --config-file -d --dcs-url --dcs =", local), Habit.Flag("-k --insecure", .ignored),
        Habit.Flag("--group =", .refused("leave it out: there are no Citus groups")),
    ]

    private static let format = Habit.Flag(
        "-f --format =", .choice(["json": ["--json"], "pretty": []], otherwise: "use: --json"))
    private static let watch = Habit.Flag("-W -w --watch", .watch)
    private static let unasked = Habit.Flag("--force", .ignored)
    private static let wait = Habit.Flag("--wait", .ignored)
    private static let scheduled = Habit.Flag("--scheduled =", .scheduled)
    private static let byName = Habit.Flag.Effect.refused(
        "name the member, or use --rolling for all; `matriarch status` shows roles and pending restarts")

    private static let handOver = [
        Habit.Flag("--candidate =", .becomes("to")), Habit.Flag("--leader --primary --master =", .primary),
        Habit.Flag("--force", .force), scheduled,
    ]

    private static let patroni = [
        Habit(
            "list", runs: "status", .cluster,
            flags: [
                format, watch, Habit.Flag("-e --extended", .becomes("wide")),
                Habit.Flag("-t --timestamp", .ignored),
            ]),
        Habit("topology", runs: "status --wide", .cluster, flags: [watch]),
        Habit("history", runs: "events", .cluster, flags: [format]),
        Habit("show-config", runs: "config show", .cluster),
        Habit(
            "edit-config", runs: "config set", .cluster,
            flags: [
                Habit.Flag("-p --pg =", .setting(prefix: "")),
                Habit.Flag("-s --set =", .setting(prefix: "postgresql.parameters.")),
                Habit.Flag("--apply --replace =", .refused(settingsAdvice)),
                Habit.Flag("-q --quiet", .ignored), unasked,
            ]),
        Habit("switchover", runs: "switchover", .clusterOrTarget, flags: handOver),
        Habit("failover", runs: "failover", .clusterOrTarget, flags: handOver),
        Habit(
            "restart", runs: "restart", .clusterAndNode,
            flags: [
                scheduled, unasked, Habit.Flag("--pending --any", byName),
                Habit.Flag("-r --role --pg-version =", byName),
                Habit.Flag("--timeout =", .refused("leave it out: the setting stop_timeout bounds the stop")),
            ]),
        Habit(
            "reinit", runs: "reinit", .clusterAndNode,
            flags: [
                unasked, wait,
                Habit.Flag("--from-leader", .refused("leave it out: the tag clonefrom chooses the source")),
            ]),
        Habit(
            "flush", runs: "--abort", .flush,
            flags: [unasked, Habit.Flag("-r --role =", .refused("use: matriarch restart NODE --abort"))]),
        Habit("pause", runs: "pause", .cluster, flags: [wait]),
        Habit("resume", runs: "resume", .cluster, flags: [wait]),
        Habit(
            "dsn", runs: "url", .cluster,
            flags: [
                Habit.Flag(
                    "-r --role =",
                    .choice(
                        [
                            "leader": [], "primary": [], "master": [], "replica": ["--readonly"],
                            "standby": ["--readonly"], "any": ["--readonly"],
                        ], otherwise: "use: matriarch url, or matriarch url --readonly")),
                Habit.Flag("-m --member =", .refused("use: matriarch member list, for its address")),
            ]),
        Habit("query", advice: "use: matriarch connect -- -c 'SQL', which runs psql on the primary"),
        Habit(
            "version",
            advice: "use: matriarch version; matriarch status --json has the versions of all members"),
        Habit(
            "reload",
            advice: "use: systemctl reload matriarchd, on the node whose matriarch.conf changed; "
                + "matriarch config set needs no reload"),
        Habit(
            "remove",
            advice: "use: matriarch member remove NODE for one member, or matriarch release to leave plain "
                + "Postgres; there is no DCS to clean"),
        Habit(
            "promote-cluster", "demote-cluster",
            advice: "there are no standby clusters: one cluster spans the regions; use: "
                + "matriarch region move REGION"),
    ]

    // MARK: repmgr

    private static let repmgrFlags = [
        Habit.Flag("-f --config-file -d --dbname -h --host -p --port -U --username -D --pgdata =", local),
        Habit.Flag("-b --pg_bindir -L --log-level -S --superuser -R --remote-user =", .ignored),
        Habit.Flag("-q --quiet -t --terse -v --verbose --log-to-file --compact", .ignored),
        Habit.Flag("--csv", .refused("use: --json")),
        Habit.Flag("--node-id =", .refused("members have names, not numbers: see matriarch member list")),
    ]

    private static let repmgr = [
        Habit(
            "cluster show", "service status", "daemon status", runs: "status",
            flags: [Habit.Flag("--detail", .becomes("wide"))]),
        Habit("node status", runs: "status --wide"),
        Habit(
            "cluster event", "cluster events", runs: "events",
            flags: [
                Habit.Flag("--node-name =", .becomes("node")),
                Habit.Flag("--limit =", .refused("use: matriarch events --since 2h")),
                Habit.Flag("--event =", .refused("use: matriarch events --all --json, and select by kind")),
            ]),
        Habit("cluster crosscheck", "cluster matrix", runs: "doctor"),
        Habit(
            "node check", runs: "doctor",
            flags: [
                Habit.Flag(
                    "--nagios --archive-ready --downstream --upstream --replication-lag --role --slots "
                        + "--missing-slots --repmgrd --data-directory-config",
                    .refused("use: matriarch doctor for all checks, or matriarch status --check in a monitor")
                )
            ]),
        Habit(
            "standby switchover", runs: "switchover", .thisNode,
            flags: [
                Habit.Flag("--siblings-follow --force-rewind --repmgrd-no-pause", .ignored),
                Habit.Flag(
                    "--repmgrd-force-unpause", .refused("use: matriarch resume, before the switchover")),
                Habit.Flag("-F --force", .force),
                Habit.Flag("--always-promote", .refused("leave it out: a switchover loses no commit")),
            ]),
        Habit("service pause", "daemon pause", runs: "pause"),
        Habit("service unpause", "daemon unpause", runs: "resume"),
        Habit(
            "standby promote",
            advice: "a lost primary is replaced automatically, and matriarch explain says what that waits "
                + "for; to choose the member, use: matriarch failover --to NODE"),
        Habit(
            "standby follow", "node rejoin",
            advice: "none is needed: a member follows the primary by itself, after pg_rewind if need be; "
                + "see matriarch status"),
        Habit(
            "standby clone",
            advice: "a new node clones by itself when matriarchd starts with peers set; for a member, use: "
                + "matriarch reinit NODE"),
        Habit(
            "primary register", "standby register",
            advice: "none is needed: a node joins when matriarchd starts; to keep existing data, use: "
                + "matriarch adopt DIR"),
        Habit(
            "witness register",
            advice: "none is needed: start matriarchd with node_kind = 'witness'; see matriarch member list"),
        Habit(
            "primary unregister", "standby unregister", "witness unregister",
            advice: "use: matriarch member remove NODE"),
        Habit(
            "node service",
            advice: "use: matriarch restart for Postgres alone, or systemctl start|stop|reload matriarchd"),
        Habit(
            "daemon start", "daemon stop",
            advice: "use: systemctl start|stop matriarchd, which starts and stops Postgres too; to end only "
                + "automatic failover: matriarch pause"),
        Habit("cluster cleanup", advice: "none is needed: each member keeps only its newest events"),
    ]
}

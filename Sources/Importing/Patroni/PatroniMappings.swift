/// The keys of Patroni that turn into no setting of ours.
enum PatroniMappings {
    static let stores = ["etcd", "etcd3", "consul", "zookeeper", "exhibitor", "kubernetes", "raft"]

    static let local = [
        KeyMapping(.needless, "namespace " + stores.joined(separator: " "), "The agents need no DCS."),
        KeyMapping(
            .needless,
            """
            ctl restapi.authentication restapi.auth restapi.allowlist restapi.allowlist_include_members
            restapi.connect_address restapi.request_queue_size
            """, "Nothing can be changed over HTTP. Commands use a Unix socket."),
        KeyMapping(
            .noCounterpart,
            """
            restapi.certfile restapi.keyfile restapi.keyfile_password restapi.cafile restapi.ciphers
            restapi.verify_client restapi.http_extra_headers restapi.https_extra_headers restapi.server_tokens
            """,
            "http_port serves only plain HTTP, with fixed headers: change any health checks that "
                + "use HTTPS."),
        KeyMapping(.noCounterpart, "log", "The agent logs to the journal, or to standard error."),
        KeyMapping(
            .noCounterpart, "watchdog",
            "A guard process stops a primary whose lease expires. Set watchdog_device to protect "
                + "against a failure of the guard too."),
        KeyMapping(
            .attention, "citus", "Matriarch does not tell a Citus coordinator of a worker's failover."),
        KeyMapping(.needless, "bootstrap.dcs", "The live dynamic configuration was read instead."),
        KeyMapping(
            .needless,
            """
            bootstrap.initdb bootstrap.users bootstrap.pg_hba bootstrap.post_init bootstrap.post_bootstrap
            """, "Patroni used this only to create the database."),
        KeyMapping(
            .needless,
            """
            postgresql.pgpass postgresql.proxy_address postgresql.authentication.rewind postgresql.pg_rewind
            postgresql.database
            """, "The agents have roles and connections of their own."),
        KeyMapping(
            .noCounterpart, "postgresql.bin_name postgresql.config_base_name",
            "Postgres' programs and postgresql.conf must have their usual names."),
        KeyMapping(
            .needless, dynamic.flatMap(\.keys).joined(separator: " ") + " " + mapped,
            "Patroni ignores this outside the dynamic configuration, and so does the import."),
    ]

    private static let mapped =
        "synchronous_mode synchronous_mode_strict synchronous_node_count "
        + "maximum_lag_on_failover"

    static let dynamic = [
        KeyMapping(.timer, "ttl loop_wait retry_timeout", KeyMapping.failoverTime),
        KeyMapping(
            .timer, "primary_start_timeout master_start_timeout primary_stop_timeout master_stop_timeout",
            "stop_timeout limits how long a shutdown of Postgres takes. operate/guarantees.md "
                + "explains when a crash leads to a failover."),
        KeyMapping(.timer, "member_slots_ttl", "A member's slot stays until the member is removed."),
        KeyMapping(.needless, "failsafe_mode", "The agents need no DCS."),
        KeyMapping(.needless, "check_timeline max_timelines_history", "The agents keep track of timelines."),
        KeyMapping(.noCounterpart, "maximum_lag_on_syncnode", "Commits wait for the fastest standbys."),
        KeyMapping(.command, "pause", "The new cluster is not paused. To pause it, run: matriarch pause"),
        KeyMapping(
            .noCounterpart, "slots ignore_slots",
            "Matriarch does not create slots from a list. Logical slots survive a failover "
                + "automatically (operate/logical-replication.md); physical slots that you created do not."),
        KeyMapping(
            .attention, "standby_cluster",
            "Create a new cluster with standby_source, or promote this standby cluster before you "
                + "move it."),
    ]

    /// Keys that both configurations may have.
    static let common = [
        KeyMapping(
            .adopted, "postgresql.pg_hba postgresql.pg_ident",
            "The files that Patroni wrote become the cluster's access rules. To change them after "
                + "the move, run: matriarch access set FILE"),
        KeyMapping(.adopted, "postgresql.custom_conf", "Included files are read too."),
        KeyMapping(
            .needless,
            """
            postgresql.use_pg_rewind postgresql.use_slots postgresql.remove_data_directory_on_rewind_failure
            postgresql.remove_data_directory_on_diverged_timelines
            """,
            "Standbys always have slots. A standby that has diverged is rewound, or else cloned again."),
        KeyMapping(
            .needless, "postgresql.use_unix_socket postgresql.use_unix_socket_repl",
            "The agents have roles and connections of their own."),
        KeyMapping(
            .timer, "postgresql.pg_ctl_timeout",
            "stop_timeout limits how long a shutdown of Postgres takes."),
        KeyMapping(.noCounterpart, "postgresql.callbacks postgresql.before_stop", KeyMapping.hook),
        KeyMapping(
            .attention, "postgresql.pre_promote",
            "hook_command is called with before-promote, but it cannot prevent the promotion."),
        KeyMapping(.noCounterpart, "postgresql.recovery_conf.restore_command", KeyMapping.fromArchive),
        KeyMapping(
            .noCounterpart, "postgresql.recovery_conf",
            "Give a delayed standby the tag delay=1h. Put the other parameters into that standby's "
                + "postgresql.conf."),
        KeyMapping(.noCounterpart, "postgresql.basebackup", cloning),
    ]

    static let cloning = "A new standby is cloned from a member or from a backup, as clone_from says."
}

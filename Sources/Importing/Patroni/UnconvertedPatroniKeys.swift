/// The Patroni configuration keys that are not converted to a Matriarch setting, with the remark that
/// `matriarch import` prints for each.
enum UnconvertedPatroniKeys {
    static let stores = ["etcd", "etcd3", "consul", "zookeeper", "exhibitor", "kubernetes", "raft"]

    static let local = [
        UnconvertedKeyGroup(
            .needless, "namespace " + stores.joined(separator: " "),
            "Matriarch needs no DCS such as etcd or Consul."),
        UnconvertedKeyGroup(
            .needless,
            """
            ctl restapi.authentication restapi.auth restapi.allowlist restapi.allowlist_include_members
            restapi.connect_address restapi.request_queue_size
            """,
            "Matriarch's HTTP port is read-only. The matriarch command reaches the agent through "
                + "a Unix socket."),
        UnconvertedKeyGroup(
            .noCounterpart,
            """
            restapi.certfile restapi.keyfile restapi.keyfile_password restapi.cafile restapi.ciphers
            restapi.verify_client restapi.http_extra_headers restapi.https_extra_headers restapi.server_tokens
            """,
            "http_port serves only plain HTTP, and its headers cannot be configured. Change any "
                + "HTTPS health checks to HTTP."),
        UnconvertedKeyGroup(.noCounterpart, "log", "The agent logs to the journal, or to standard error."),
        UnconvertedKeyGroup(
            .noCounterpart, "watchdog",
            "Matriarch's guard stops a primary that has lost contact with the majority of voters. "
                + "To prevent split brain even if the guard fails, set watchdog_device."),
        UnconvertedKeyGroup(
            .attention, "citus", "Matriarch does not notify the Citus coordinator when a worker fails over."),
        UnconvertedKeyGroup(
            .needless, "bootstrap.dcs",
            "The import used Patroni's current dynamic configuration instead of this section."),
        UnconvertedKeyGroup(
            .needless,
            """
            bootstrap.initdb bootstrap.users bootstrap.pg_hba bootstrap.post_init bootstrap.post_bootstrap
            """, "Patroni used this setting only when it first created the cluster."),
        UnconvertedKeyGroup(
            .needless,
            """
            postgresql.pgpass postgresql.proxy_address postgresql.authentication.rewind postgresql.pg_rewind
            postgresql.database
            """, "Matriarch connects to Postgres with its own roles and connection settings."),
        UnconvertedKeyGroup(
            .noCounterpart, "postgresql.bin_name postgresql.config_base_name",
            "Matriarch does not support custom names for the Postgres binaries or for postgresql.conf."),
        UnconvertedKeyGroup(
            .needless, dynamic.flatMap(\.keys).joined(separator: " ") + " " + mapped,
            "Not imported: Patroni reads this setting only from its dynamic configuration, and "
                + "ignores it in the local file."),
    ]

    private static let mapped =
        "synchronous_mode synchronous_mode_strict synchronous_node_count "
        + "maximum_lag_on_failover"

    static let dynamic = [
        UnconvertedKeyGroup(.timer, "ttl loop_wait retry_timeout", UnconvertedKeyGroup.failoverTime),
        UnconvertedKeyGroup(
            .timer, "primary_start_timeout master_start_timeout primary_stop_timeout master_stop_timeout",
            "operate/guarantees.md explains when a crash of Postgres leads to a failover. To "
                + "limit how long a shutdown of Postgres may take, use Matriarch's setting stop_timeout."),
        UnconvertedKeyGroup(
            .timer, "member_slots_ttl",
            "Matriarch keeps a member's replication slot until the member is removed."),
        UnconvertedKeyGroup(.needless, "failsafe_mode", "Matriarch needs no DCS such as etcd or Consul."),
        UnconvertedKeyGroup(
            .needless, "check_timeline max_timelines_history",
            "Matriarch checks and tracks timelines automatically."),
        UnconvertedKeyGroup(
            .noCounterpart, "maximum_lag_on_syncnode",
            "In Matriarch, synchronous commits wait for whichever standbys answer first."),
        UnconvertedKeyGroup(
            .command, "pause", "The new cluster is not paused. To pause it, run: matriarch pause"),
        UnconvertedKeyGroup(
            .noCounterpart, "slots ignore_slots",
            "Matriarch does not create replication slots from its configuration. Logical slots "
                + "survive a failover automatically (operate/logical-replication.md); physical slots that "
                + "you created do not."),
        UnconvertedKeyGroup(
            .attention, "standby_cluster",
            "This Patroni cluster is a standby cluster. Either promote it before the migration, "
                + "or create a new Matriarch standby cluster with the setting standby_source."),
    ]

    /// The keys that may appear in both Patroni's local and its dynamic configuration.
    static let common = [
        UnconvertedKeyGroup(
            .adopted, "postgresql.pg_hba postgresql.pg_ident",
            "The pg_hba.conf and pg_ident.conf that Patroni wrote become the cluster's access rules. "
                + "To change them after the migration, run: matriarch access set FILE"),
        UnconvertedKeyGroup(
            .adopted, "postgresql.custom_conf",
            "matriarch adopt also reads the files that postgresql.conf includes."),
        UnconvertedKeyGroup(
            .needless,
            """
            postgresql.use_pg_rewind postgresql.use_slots postgresql.remove_data_directory_on_rewind_failure
            postgresql.remove_data_directory_on_diverged_timelines
            """,
            "Matriarch always uses replication slots. A standby that has diverged is repaired with "
                + "pg_rewind, or cloned again if that is not possible."),
        UnconvertedKeyGroup(
            .needless, "postgresql.use_unix_socket postgresql.use_unix_socket_repl",
            "Matriarch connects to Postgres with its own roles and connection settings."),
        UnconvertedKeyGroup(
            .timer, "postgresql.pg_ctl_timeout",
            "Matriarch's closest setting is stop_timeout, which limits how long a shutdown of "
                + "Postgres may take. Set it only if its default does not suit you."),
        UnconvertedKeyGroup(
            .noCounterpart, "postgresql.callbacks postgresql.before_stop", UnconvertedKeyGroup.hook),
        UnconvertedKeyGroup(
            .attention, "postgresql.pre_promote",
            "The closest equivalent is hook_command, which runs before a promotion (event "
                + "before-promote). However, it cannot prevent the promotion."),
        UnconvertedKeyGroup(
            .noCounterpart, "postgresql.recovery_conf.restore_command", UnconvertedKeyGroup.fromArchive),
        UnconvertedKeyGroup(
            .noCounterpart, "postgresql.recovery_conf",
            "For a delayed standby, set a tag such as delay=1h. Put any other recovery parameters "
                + "into that standby's postgresql.conf."),
        UnconvertedKeyGroup(.noCounterpart, "postgresql.basebackup", cloning),
    ]

    static let cloning =
        "Matriarch clones a new standby from a member or from a backup, depending on the setting "
        + "clone_from."
}

/// The repmgr configuration keys that are not converted to a Matriarch setting, with the remark that
/// `matriarch import` prints for each.
enum UnconvertedRepmgrKeys {
    static let all = [
        UnconvertedKeyGroup(
            .needless, "node_id node cluster upstream_node",
            "Matriarch identifies members by name, not by ID."),
        UnconvertedKeyGroup(
            .adopted, "config_directory",
            "matriarch adopt moves the Postgres configuration into the data directory."),
        UnconvertedKeyGroup(
            .timer,
            """
            reconnect_attempts reconnect_interval monitor_interval_secs async_query_timeout
            primary_notification_timeout election_rerun_interval degraded_monitoring_timeout promote_delay
            failover_delay master_response_timeout retry_promote_interval_secs
            """, UnconvertedKeyGroup.failoverTime),
        UnconvertedKeyGroup(
            .timer,
            """
            promote_check_timeout promote_check_interval primary_follow_timeout standby_follow_timeout
            shutdown_check_timeout standby_reconnect_timeout wal_receive_check_timeout node_rejoin_timeout
            repmgrd_standby_startup_timeout sibling_nodes_disconnect_timeout witness_sync_interval
            """, "drain_timeout and stop_timeout limit how long a switchover takes."),
        UnconvertedKeyGroup(
            .attention, "promote_command follow_command",
            "The agent itself promotes a standby and makes the others follow it. If your commands "
                + "did more than call repmgr, move the extra steps into hook_command (operate/hooks.md)."),
        UnconvertedKeyGroup(
            .attention, "failover_validation_command",
            "The closest equivalent is hook_command, which runs before a promotion (event "
                + "before-promote). However, it cannot prevent the promotion."),
        UnconvertedKeyGroup(
            .noCounterpart, "event_notification_command event_notifications", UnconvertedKeyGroup.hook),
        UnconvertedKeyGroup(
            .needless,
            """
            service_start_command service_stop_command service_restart_command service_reload_command
            service_promote_command pg_ctl_options repmgrd_service_start_command repmgrd_service_stop_command
            repmgrd_pid_file repmgr_bindir repmgrd_exit_on_inactive_node standby_follow_restart
            """, "The agent starts and stops Postgres itself: disable Postgres' own service."),
        UnconvertedKeyGroup(
            .needless,
            """
            primary_visibility_consensus standby_disconnect_on_failover always_promote connection_check_type
            connection_check_query reconnect_loop_sync child_nodes_check_interval
            child_nodes_disconnect_min_count child_nodes_connected_min_count child_nodes_disconnect_timeout
            child_nodes_connected_include_witness child_nodes_disconnect_command
            """,
            "In Matriarch a majority of voting members elects the primary. A primary that loses "
                + "contact with the majority stops itself."),
        UnconvertedKeyGroup(
            .needless, "use_replication_slots replication_type",
            "Matriarch always uses physical replication slots for its standbys."),
        UnconvertedKeyGroup(
            .needless, "ssh_options rsync_options passfile use_primary_conninfo_password",
            "Matriarch connects with its own roles and connection settings, and does not use SSH."),
        UnconvertedKeyGroup(
            .noCounterpart,
            """
            pg_basebackup_options barman_host barman_server barman_config pg_backupapi_host
            pg_backupapi_node_name pg_backupapi_remote_ssh_command pg_backupapi_backup_id
            """,
            "Matriarch clones a new standby from a member or from a backup, depending on the "
                + "setting clone_from."),
        UnconvertedKeyGroup(
            .attention, "tablespace_mapping",
            "Matriarch does not remap tablespaces: a new standby uses the same tablespace paths as "
                + "the server that it was cloned from."),
        UnconvertedKeyGroup(
            .noCounterpart, "restore_command archive_cleanup_command", UnconvertedKeyGroup.fromArchive),
        UnconvertedKeyGroup(
            .adopted, "recovery_min_apply_delay",
            "You need not set the delay again: this standby keeps it in its own Postgres settings. A "
                + "delayed standby is never promoted."),
        UnconvertedKeyGroup(
            .noCounterpart,
            "log_level log_facility log_file log_status_interval loglevel logfacility logfile",
            "The agent logs to the journal, or to standard error."),
        UnconvertedKeyGroup(
            .noCounterpart,
            """
            monitoring_history archive_ready_warning archive_ready_critical replication_lag_warning
            replication_lag_critical
            """, "Use Matriarch's Prometheus metrics and alert rules instead (operate/monitoring.md)."),
    ]
}

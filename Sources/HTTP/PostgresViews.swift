/// Defines how one of Postgres' statistics views is exported as Prometheus metrics. The names, labels and
/// meanings are the same as in postgres_exporter, so that dashboards and alerts made for that exporter keep
/// working.
struct StatisticsViewMetrics: Sendable {
    struct Column: Sendable {
        let name: String
        let kind: Metric.Kind
        let help: String
        /// The SQL expression for the value; nil to select the view's column `name`.
        let expression: String?

        init(_ name: String, _ kind: Metric.Kind, _ help: String, as expression: String? = nil) {
            self.name = name
            self.kind = kind
            self.help = help
            self.expression = expression
        }
    }

    /// The prefix of the names of this view's metrics, such as `pg_stat_database`.
    let prefix: String
    let labels: [String]
    let columns: [Column]
    /// The SQL that follows the keyword `from` in the query.
    let source: String
    /// The SQL that replaces `source` on PostgreSQL 17 and later; nil if `source` works on all versions.
    var sourceSince17: String?
    /// Whether the query is slow on a server with many tables.
    var isCostly = false

    /// Returns the SQL query for this view. It selects the labels first, and then one value for each of
    /// `columns`. The query is read-only, and works on both a primary and a standby.
    func question(major: Int) -> String {
        let source = major >= 17 ? sourceSince17 ?? source : source
        let values = columns.map { column in column.expression ?? column.name }
        return "select \((labels + values).joined(separator: ", ")) from \(source)"
    }

    /// The label names, each taken from the last word of its SQL expression. For example, both
    /// "coalesce(datname, '') as datname" and "d.datname" give `datname`.
    var labelNames: [String] {
        labels.map { expression in String(expression.split { $0 == " " || $0 == "." }.last ?? "") }
    }

    private static func since(_ column: String) -> String { "extract(epoch from \(column))" }

    static let all = [activity, archiver, writer, databases, conflicts, standbys, replay, sizes, slots]

    private static let activity = StatisticsViewMetrics(
        prefix: "pg_stat_activity", labels: ["d.datname", "s.state"],
        columns: [
            Column("count", .gauge, "Sessions in this state.", as: "count(a.pid)"),
            Column(
                "max_tx_duration", .gauge, "Age of the oldest transaction in this state, in seconds.",
                as: "coalesce(max(extract(epoch from now() - a.xact_start)), 0)"),
        ],
        source: """
            pg_database d
            cross join unnest(array['active', 'idle', 'idle in transaction', 'idle in transaction (aborted)',
                                    'fastpath function call', 'disabled']) s(state)
            left join pg_stat_activity a on a.datname = d.datname and a.state = s.state
            group by d.datname, s.state order by d.datname, s.state
            """)

    private static let archiver = StatisticsViewMetrics(
        prefix: "pg_stat_archiver", labels: [],
        columns: [
            Column("archived_count", .counter, "WAL files that were archived."),
            Column("failed_count", .counter, "Attempts to archive a WAL file that failed."),
            Column(
                "last_archive_age", .gauge, "Seconds since a WAL file was last archived.",
                as: since("now() - last_archived_time")),
        ], source: "pg_stat_archiver")

    private static let writer = StatisticsViewMetrics(
        prefix: "pg_stat_bgwriter", labels: [],
        columns: [
            Column("checkpoints_timed", .counter, "Scheduled checkpoints (checkpoint_timeout)."),
            Column("checkpoints_req", .counter, "Requested checkpoints."),
            Column("checkpoint_write_time", .counter, "Milliseconds spent writing files in checkpoints."),
            Column("checkpoint_sync_time", .counter, "Milliseconds spent flushing files in checkpoints."),
            Column("buffers_checkpoint", .counter, "Buffers written by checkpoints."),
            Column("buffers_clean", .counter, "Buffers written by the background writer."),
            Column(
                "maxwritten_clean", .counter,
                "Times the background writer stopped a cleaning scan because it reached "
                    + "bgwriter_lru_maxpages."),
            Column("buffers_backend", .counter, "Buffers that sessions had to write themselves."),
            Column("buffers_backend_fsync", .counter, "Times a backend had to run its own fsync call."),
            Column("buffers_alloc", .counter, "Buffers allocated."),
            Column(
                "stats_reset", .counter, "When these statistics were reset, in Unix time.",
                as: since("stats_reset")),
        ], source: "pg_stat_bgwriter",
        sourceSince17: """
            pg_stat_bgwriter,
            (select num_timed as checkpoints_timed, num_requested as checkpoints_req,
                    write_time as checkpoint_write_time, sync_time as checkpoint_sync_time,
                    buffers_written as buffers_checkpoint
             from pg_stat_checkpointer) checkpointer,
            (select coalesce(sum(writes), 0) + coalesce(sum(extends), 0) as buffers_backend,
                    coalesce(sum(fsyncs), 0) as buffers_backend_fsync
             from pg_stat_io
             where object = 'relation' and backend_type not in ('checkpointer', 'background writer')) backends
            """)

    private static let databases = StatisticsViewMetrics(
        prefix: "pg_stat_database", labels: ["datid", "coalesce(datname, '') as datname"],
        columns: [
            Column("numbackends", .gauge, "Sessions connected to this database."),
            Column("xact_commit", .counter, "Transactions committed."),
            Column("xact_rollback", .counter, "Transactions rolled back."),
            Column("blks_read", .counter, "Blocks read from files."),
            Column("blks_hit", .counter, "Blocks found in shared buffers."),
            Column("tup_returned", .counter, "Rows read by scans."),
            Column("tup_fetched", .counter, "Rows fetched by queries."),
            Column("tup_inserted", .counter, "Rows inserted."),
            Column("tup_updated", .counter, "Rows updated."),
            Column("tup_deleted", .counter, "Rows deleted."),
            Column("conflicts", .counter, "Queries cancelled because of conflicts with recovery."),
            Column("temp_files", .counter, "Temporary files created by queries."),
            Column("temp_bytes", .counter, "Bytes written to temporary files."),
            Column("deadlocks", .counter, "Deadlocks detected."),
            Column(
                "blk_read_time", .counter, "Milliseconds spent reading data blocks; needs track_io_timing."),
            Column(
                "blk_write_time", .counter, "Milliseconds spent writing data blocks; needs track_io_timing."),
            Column(
                "stats_reset", .counter, "When these statistics were reset, in Unix time.",
                as: since("stats_reset")),
        ], source: "pg_stat_database order by datid")

    private static let conflicts = StatisticsViewMetrics(
        prefix: "pg_stat_database_conflicts", labels: ["datid", "datname"],
        columns: [
            Column(
                "confl_tablespace", .counter,
                "Queries cancelled on a standby because of a dropped tablespace."),
            Column("confl_lock", .counter, "Queries cancelled on a standby because of a lock timeout."),
            Column("confl_snapshot", .counter, "Queries cancelled on a standby because of an old snapshot."),
            Column("confl_bufferpin", .counter, "Queries cancelled on a standby because of a pinned buffer."),
            Column("confl_deadlock", .counter, "Queries cancelled on a standby because of a deadlock."),
        ], source: "pg_stat_database_conflicts order by datid")

    private static let standbys = StatisticsViewMetrics(
        prefix: "pg_stat_replication",
        labels: [
            "application_name", "coalesce(client_addr::text, '') as client_addr", "state", "s.slot_name",
        ],
        columns: [
            Column(
                "pg_current_wal_lsn_bytes", .gauge,
                "The current WAL position, in bytes; absent on a standby.",
                as: "pg_wal_lsn_diff(p.lsn, '0/0')"),
            Column(
                "pg_wal_lsn_diff", .gauge, "Bytes of WAL that this standby has not replayed yet.",
                as: "pg_wal_lsn_diff(p.lsn, replay_lsn)"),
            Column(
                "reply_time", .gauge, "When this standby last replied, in Unix time.", as: since("reply_time")
            ),
        ],
        source: """
            pg_stat_replication r left join pg_replication_slots s on s.active_pid = r.pid
            cross join lateral
                (select case when not pg_is_in_recovery() then pg_current_wal_lsn() end as lsn offset 0) p
            order by application_name
            """)

    private static let replay = StatisticsViewMetrics(
        prefix: "pg_replication", labels: [],
        columns: [
            Column(
                "lag", .gauge,
                "Age in seconds of the last transaction that this node replayed; 0 on a primary.",
                as: """
                    case when pg_is_in_recovery()
                    then greatest(0, extract(epoch from now() - pg_last_xact_replay_timestamp())) else 0 end
                    """),
            Column("is_replica", .gauge, "1 on a standby.", as: "pg_is_in_recovery()::int"),
        ], source: "(select) one")

    private static let sizes = StatisticsViewMetrics(
        prefix: "pg_database", labels: ["datname"],
        columns: [
            Column("size_bytes", .gauge, "Disk space that the database uses.", as: "pg_database_size(oid)")
        ],
        source: "pg_database order by datname", isCostly: true)

    private static let slots = StatisticsViewMetrics(
        prefix: "pg_replication_slots", labels: ["slot_name", "coalesce(database, '') as database"],
        columns: [
            Column("active", .gauge, "1 while the slot is in use.", as: "active::int"),
            Column(
                "pg_wal_lsn_diff", .gauge, "Bytes of WAL that the slot retains.",
                as: "pg_wal_lsn_diff(p.lsn, restart_lsn)"),
        ],
        source: """
            pg_replication_slots cross join lateral
                (select case when pg_is_in_recovery() then pg_last_wal_replay_lsn()
                        else pg_current_wal_lsn() end as lsn offset 0) p
            order by slot_name
            """)
}

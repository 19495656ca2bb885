import Platform
import Supervision
import TestSupport
import Testing

@testable import HTTP

/// Metrics as a scrape finds them, and the page that the table makes.
struct MetricsTests {
    /// Every metric that Fly's documentation names.
    static let promised = """
        pg_stat_activity_count pg_stat_activity_max_tx_duration pg_stat_archiver_archived_count
        pg_stat_archiver_failed_count pg_stat_bgwriter_buffers_alloc pg_stat_bgwriter_buffers_backend_fsync
        pg_stat_bgwriter_buffers_backend pg_stat_bgwriter_buffers_checkpoint pg_stat_bgwriter_buffers_clean
        pg_stat_bgwriter_checkpoint_sync_time pg_stat_bgwriter_checkpoint_write_time
        pg_stat_bgwriter_checkpoints_req pg_stat_bgwriter_checkpoints_timed pg_stat_bgwriter_maxwritten_clean
        pg_stat_bgwriter_stats_reset pg_stat_database_blk_read_time pg_stat_database_blk_write_time
        pg_stat_database_blks_hit pg_stat_database_blks_read pg_stat_database_conflicts_confl_bufferpin
        pg_stat_database_conflicts_confl_deadlock pg_stat_database_conflicts_confl_lock
        pg_stat_database_conflicts_confl_snapshot pg_stat_database_conflicts_confl_tablespace
        pg_stat_database_conflicts pg_stat_database_deadlocks pg_stat_database_numbackends
        pg_stat_database_stats_reset pg_stat_database_tup_deleted pg_stat_database_tup_fetched
        pg_stat_database_tup_inserted pg_stat_database_tup_returned pg_stat_database_tup_updated
        pg_stat_database_xact_commit pg_stat_database_xact_rollback
        pg_stat_replication_pg_current_wal_lsn_bytes
        pg_stat_replication_pg_wal_lsn_diff pg_stat_replication_reply_time pg_replication_lag
        pg_database_size_bytes
        """.split(whereSeparator: \.isWhitespace).map(String.init)

    private static func scrape(_ report: AgentStateSnapshot) throws -> String {
        let request = HTTPRequest(path: "/metrics", now: BootClock.now())
        let response = try #require(Endpoints.find("/metrics")?.answer(report, request))
        return String(decoding: response.body, as: UTF8.self)
    }

    @Test("Everything that Fly's documentation names is in the table")
    func names() {
        let names = StatisticsViewMetrics.all.flatMap { view in
            view.columns.map { "\(view.prefix)_\($0.name)" }
        }
        #expect(Set(names).count == names.count)
        for name in Self.promised { #expect(names.contains(name), "\(name)") }
    }

    @Test("A primary, a standby and a hung agent in numbers")
    func own() throws {
        var report = AgentStateSnapshot.healthy(.primary)
        report.takeovers.count(cause: "switchover", phases: [("detected", 240), ("open", 3_000)])
        let primary = try Self.scrape(report)
        let who = #"cluster="main",node="pg1""#
        for line in [
            "matriarch_writable{\(who)} 1", #"matriarch_role{\#(who),role="primary"} 1"#,
            #"matriarch_role{\#(who),role="replica"} 0"#, "matriarch_quorum_margin{\(who)} 0",
            #"matriarch_takeovers_total{\#(who),cause="switchover"} 1"#,
            #"matriarch_takeover_phase_seconds_bucket{\#(who),phase="detected",le="0.1"} 0"#,
            #"matriarch_takeover_phase_seconds_bucket{\#(who),phase="detected",le="0.25"} 1"#,
            #"matriarch_takeover_phase_seconds_bucket{\#(who),phase="open",le="+Inf"} 1"#,
            #"matriarch_takeover_phase_seconds_sum{\#(who),phase="open"} 3"#, "pg_up 0",
            "matriarch_proxy_held{\(who)} 1", "matriarch_disk_read_only{\(who)} 0",
            #"matriarch_proxy_refused_total{\#(who),reason="no_server"} 4"#,
        ] { #expect(primary.contains(line + "\n"), "\(line) in\n\(primary)") }
        #expect(try Self.scrape(.healthy(.replica)).contains("\nmatriarch_writable{\(who)} 0\n"))
        let stuck = try Self.scrape(NodeState.stuckPrimary.report)
        #expect(
            stuck.contains("\nmatriarch_up{\(who)} 0\n") && stuck.contains("\nmatriarch_writable{\(who)} 0\n")
        )
    }

    @Test("Labels may hold anything")
    func labels() {
        #expect(PrometheusTextBuilder.escaped("a\\b\"c\r\nd") == #"a\\b\"c"# + "\r\\nd")
    }

    @Test("The manual's page is what the table says")
    func page() throws {
        try expectSnapshot(MetricsPage.text, at: SourceTree.root + "/docs/operate/metrics.md")
    }
}

/// docs/operate/metrics.md.
enum MetricsPage {
    static var text: String {
        """
        # Metrics

        Each agent serves Prometheus metrics at `http://NODE:5500/metrics`. It answers from memory, so a
        scrape opens no connection to Postgres, and works even while Postgres hangs.

        The agent collects statistics from Postgres every ten seconds. If the latest statistics are more than
        \(HealthCheckSample.validity.components.seconds) seconds old, they are omitted and `pg_up` is 0.

        Some values can be older. Database sizes are collected less often if the query for them is slow. If
        there has been no scrape for ten minutes, the next scrape may return database sizes that are ten
        minutes old. With more than about 30 databases, the same applies to the other per-database metrics.

        Add every member to your Prometheus configuration:

        ```yaml
        scrape_configs:
          - job_name: matriarch
            static_configs:
              - targets: ['10.0.0.1:5500', '10.0.0.2:5500', '10.0.0.3:5500']
        rule_files: [/usr/share/doc/matriarch/examples/prometheus/alerts.yml]
        ```

        The same `examples` directory has a Grafana dashboard that you can import, `grafana/matriarch.json`.
        In the source tree, both files are under `etc`.

        ## The cluster

        Every metric whose name begins with `matriarch_` also has the labels `cluster` and `node`.

        | metric | type | labels | description |
        |---|---|---|---|
        \(Metric.all.map { row($0.name, $0.kind, $0.labels, $0.help) }.joined(separator: "\n"))

        ## Postgres

        These metrics have the same names, labels and meanings as in `postgres_exporter`, so dashboards made
        for it keep working. Each also has the label `server`, which is the address and port of the
        node's Postgres.

        | metric | type | labels | description |
        |---|---|---|---|
        \(StatisticsViewMetrics.all.flatMap(rows).joined(separator: "\n"))

        """
    }

    private static func rows(_ view: StatisticsViewMetrics) -> [String] {
        view.columns.map { row("\(view.prefix)_\($0.name)", $0.kind, view.labelNames, $0.help) }
    }

    private static func row(_ name: String, _ kind: Metric.Kind, _ labels: [String], _ help: String) -> String
    {
        "| `\(name)` | \(kind.rawValue) | \(labels.map { "`\($0)`" }.joined(separator: ", ")) | \(help) |"
    }
}

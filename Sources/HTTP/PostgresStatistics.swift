public import Platform
public import Supervision

/// One sample of Postgres' statistics. The sample is converted to Prometheus' text format once, when it is
/// taken, so that each scrape only has to copy the text.
public struct PostgresStatistics: Sendable {
    /// The rows that one query returned, and how long the query took.
    public typealias Answer = (rows: [[String?]], took: Duration)

    /// One row of `pg_stat_replication`. The JSON keys are the names of the view's columns.
    struct StatReplicationRow: Encodable, Equatable, Sendable {
        let user: String?
        let name: String?
        let address: String?
        let state: String?
        let synchronous: String?
        let priority: Int?

        enum CodingKeys: String, CodingKey {
            case state
            case user = "usename"
            case name = "application_name"
            case address = "client_addr"
            case synchronous = "sync_state"
            case priority = "sync_priority"
        }
    }

    let takenAt: Instant
    /// How long a sample may be used after it was taken. It is the same limit as for the data of health
    /// checks.
    static let validity = HealthCheckSample.validity

    /// The result of the health check `connections`, in Fly.io's wording: "U used, R reserved, M max".
    public let connections: CheckLine
    let postmasterStart: String?
    let replication: [StatReplicationRow]
    /// The lines of the current timeline's history file.
    let history: [TimelineHistoryLine]
    /// For each statistics view in `StatisticsViewMetrics.all`, the rows that its query returned and the same
    /// rows in Prometheus' text format.
    private let views: [(rows: [[String?]], text: [UInt8])]
    /// Called on every scrape, so that the agent knows that somebody reads the statistics and keeps them
    /// fresh.
    public var onScrape: @Sendable () -> Void = {}

    func scrape() -> [UInt8] {
        onScrape()
        return views.flatMap(\.text)
    }

    private static let connectionsQuestion = """
        select count(*), current_setting('superuser_reserved_connections'), current_setting('max_connections')
        from pg_stat_activity
        """
    private static let serverQuestion = """
        select pg_postmaster_start_time(),
               pg_read_file('pg_wal/' || lpad(upper(to_hex(timeline_id)), 8, '0') || '.history',
                            0, 1048576, true)
        from pg_control_checkpoint()
        """
    private static let receiversQuestion = """
        select usename, application_name, client_addr, state, sync_state, sync_priority
        from pg_stat_replication order by application_name
        """

    /// Returns the SQL queries that make up one sample on the given major version. `init` expects their
    /// results in the same order.
    public static func questions(major: Int) -> [(statement: String, isCostly: Bool)] {
        ownQuestions.map { ($0, false) }
            + StatisticsViewMetrics.all.map { ($0.question(major: major), $0.isCostly) }
    }

    private static let ownQuestions = [connectionsQuestion, serverQuestion, receiversQuestion]

    /// Builds a sample from query results. Returns nil if the results do not have the expected shape.
    ///
    /// - Parameters:
    ///   - answers: The results of the queries from `questions`.
    ///   - server: The server's address and port, for the `server` label that postgres_exporter puts on every
    ///     metric.
    ///   - last: The previous sample. Its text is reused for each view whose rows have not changed.
    public init?(_ answers: [Answer], server: String, after last: Self? = nil, at now: Instant) {
        guard answers.count == Self.ownQuestions.count + StatisticsViewMetrics.all.count,
            let slots = answers[0].rows.first, slots.count == 3,
            let start = answers[1].rows.first, start.count == 2
        else { return nil }
        let counts = slots.map { $0 ?? "?" }
        takenAt = now
        connections = CheckLine(
            "connections", "\(counts[0]) used, \(counts[1]) reserved, \(counts[2]) max", took: answers[0].took
        )
        postmasterStart = start[0]
        history = TimelineHistoryLine.all(in: start[1] ?? "")
        replication = answers[2].rows.map { row in
            StatReplicationRow(
                user: row[0], name: row[1], address: row[2], state: row[3], synchronous: row[4],
                priority: row[5].flatMap { Int($0) })
        }
        views = StatisticsViewMetrics.all.enumerated().map { index, view in
            let rows = answers[Self.ownQuestions.count + index].rows
            if let known = last?.views[index], known.rows == rows { return known }
            var text = PrometheusTextBuilder()
            text.add(view, rows, server: server)
            return (rows, text.bytes)
        }
    }
}

/// One line of a timeline history file. It is encoded as a JSON array, as in Patroni: `[1, 83886080, "no
/// recovery target specified"]`.
struct TimelineHistoryLine: Encodable, Sendable, Equatable {
    let timeline: UInt32
    let end: UInt64
    let reason: String

    func encode(to encoder: any Encoder) throws {
        var list = encoder.unkeyedContainer()
        try list.encode(timeline)
        try list.encode(end)
        try list.encode(reason)
    }

    static func all(in text: String) -> [TimelineHistoryLine] {
        text.split(separator: "\n").compactMap { line in
            let fields = line.split(separator: "\t", maxSplits: 2).map(String.init)
            guard fields.count == 3, let timeline = UInt32(fields[0]), let end = LSN(fields[1]) else {
                return nil
            }
            return TimelineHistoryLine(timeline: timeline, end: end.bytes, reason: fields[2])
        }
    }
}

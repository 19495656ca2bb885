public import Platform
public import Supervision

/// What Postgres said of itself when it was last asked. Put into text by whoever asks, once, and not by each
/// scrape.
public struct PostgresStatistics: Sendable {
    /// One question's rows, and how long it took.
    public typealias Answer = (rows: [[String?]], took: Duration)

    /// A row of `pg_stat_replication`; the keys are the view's columns.
    struct Receiver: Encodable, Equatable, Sendable {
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
    /// As long as a check may go by it.
    static let validity = CheckSample.validity

    /// "U used, R reserved, M max", as Fly's check says it.
    public let connections: CheckLine
    let postmasterStart: String?
    let replication: [Receiver]
    /// Timeline, where it ended, why.
    let history: [HistoryLine]
    /// For each view: its rows, and those in Prometheus's text format.
    private let views: [(rows: [[String?]], text: [UInt8])]
    /// Is called by each scrape.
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

    /// What to ask; `init` takes the answers in the same order.
    public static func questions(major: Int) -> [(statement: String, isCostly: Bool)] {
        ownQuestions.map { ($0, false) } + PostgresView.all.map { ($0.question(major: major), $0.isCostly) }
    }

    private static let ownQuestions = [connectionsQuestion, serverQuestion, receiversQuestion]

    /// - Parameters:
    ///   - answers: to `questions`.
    ///   - server: address and port, for the label that postgres_exporter puts on everything.
    ///   - last: the sample before, whose text is taken where the rows are the same.
    public init?(_ answers: [Answer], server: String, after last: Self? = nil, at now: Instant) {
        guard answers.count == Self.ownQuestions.count + PostgresView.all.count,
            let slots = answers[0].rows.first, slots.count == 3,
            let start = answers[1].rows.first, start.count == 2
        else { return nil }
        let counts = slots.map { $0 ?? "?" }
        takenAt = now
        connections = CheckLine(
            "connections", "\(counts[0]) used, \(counts[1]) reserved, \(counts[2]) max", took: answers[0].took
        )
        postmasterStart = start[0]
        history = HistoryLine.all(in: start[1] ?? "")
        replication = answers[2].rows.map { row in
            Receiver(
                user: row[0], name: row[1], address: row[2], state: row[3], synchronous: row[4],
                priority: row[5].flatMap { Int($0) })
        }
        views = PostgresView.all.enumerated().map { index, view in
            let rows = answers[Self.ownQuestions.count + index].rows
            if let known = last?.views[index], known.rows == rows { return known }
            var text = Exposition()
            text.add(view, rows, server: server)
            return (rows, text.bytes)
        }
    }
}

/// A line of a timeline's history file, as Patroni shows it: `[1, 83886080, "no recovery target specified"]`.
struct HistoryLine: Encodable, Sendable, Equatable {
    let timeline: UInt32
    let end: UInt64
    let reason: String

    func encode(to encoder: any Encoder) throws {
        var list = encoder.unkeyedContainer()
        try list.encode(timeline)
        try list.encode(end)
        try list.encode(reason)
    }

    static func all(in text: String) -> [HistoryLine] {
        text.split(separator: "\n").compactMap { line in
            let fields = line.split(separator: "\t", maxSplits: 2).map(String.init)
            guard fields.count == 3, let timeline = UInt32(fields[0]), let end = LSN(fields[1]) else {
                return nil
            }
            return HistoryLine(timeline: timeline, end: end.bytes, reason: fields[2])
        }
    }
}

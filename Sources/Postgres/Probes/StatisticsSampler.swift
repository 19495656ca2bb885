public import Platform
internal import Supervision
internal import Synchronization

/// Runs a fixed list of queries on the local Postgres at regular intervals, and publishes the results. Health
/// checks and metrics read these results, so they never have to query Postgres themselves. The sampler has
/// its own thread and its own session.
public final class StatisticsSampler: Sendable {
    /// The time between the starts of two samples.
    static let interval = Duration.seconds(10)
    /// The time between two attempts while Postgres is not running.
    static let retryInterval = Duration.seconds(1)
    /// The `statement_timeout` for each query.
    static let budget = Duration.seconds(5)
    /// The client-side timeout for each query. It is longer than `statement_timeout`, because a client-side
    /// timeout breaks the session and so loses the results of all queries in the sample.
    private static let timeout = budget + .seconds(2)
    /// The result of a costly query is reused for this many times as long as the query took. For example,
    /// measuring the sizes of many tables takes seconds.
    private static let restsForEach: Int64 = 100
    /// While nobody reads the metrics, a result is reused for `idleRestsForEach` times as long as its query
    /// took. This applies to costly queries, and to results with more than `manyRows` rows, such as those
    /// about many databases.
    private static let (idleRestsForEach, manyRows): (Int64, Int) = (2000, 200)
    /// The time since the last read of the metrics after which the sampler assumes that nobody reads them. It
    /// is also the longest time for which a result is reused for that reason.
    private static let idleTime = Duration.seconds(600)

    /// One query that the sampler runs.
    public struct SampledQuery: Sendable {
        let statement: String
        let isCostly: Bool

        /// Creates a query for the sampler.
        ///
        /// - Parameters:
        ///   - statement: A read-only SQL statement that works on both a primary and a standby.
        ///   - isCostly: Whether the query is expensive. If so, its last result may be reused for minutes.
        public init(_ statement: String, isCostly: Bool = false) {
            self.statement = statement
            self.isCostly = isCostly
        }
    }

    /// The state that the sampler's thread keeps between two samples.
    struct SamplerState {
        fileprivate var session: Connection?
        /// The results that may be reused in later samples, with the time at which each was read. The key is
        /// the SQL text.
        fileprivate var answers: [String: (answer: QueryResult, at: Instant)] = [:]
        fileprivate var warning = ThrottledWarning()
    }

    /// The rows that one query returned, and the time that the query took.
    public struct QueryResult: Sendable {
        public var rows: [[String?]]
        public var took: Duration
    }

    /// The outcome of running all queries once.
    public enum Sample: Sendable {
        /// The result of each query, in the order of the queries.
        case answers([QueryResult])
        /// Postgres could not be queried. The value is the error message.
        case failed(String)
        case notRunning
    }

    private let instance: PostgresInstance
    private let questions: @Sendable (Int) -> [SampledQuery]
    private let isUp: @Sendable () -> Bool
    private let publish: @Sendable (Sample) -> Void
    private let readAt = Mutex<Instant?>(nil)

    /// Creates a sampler. No query runs until `start` is called.
    ///
    /// - Parameters:
    ///   - questions: Returns the queries for a given major version of Postgres.
    ///   - poller: The status poller, whose latest report shows whether Postgres accepts queries.
    ///   - publish: Called on the sampler's thread with each sample.
    public init(
        instance: PostgresInstance, questions: @escaping @Sendable (Int) -> [SampledQuery],
        poller: PostgresPoller,
        publish: @escaping @Sendable (Sample) -> Void
    ) {
        self.instance = instance
        self.questions = questions
        isUp = { [.primary, .standby].contains(poller.latest?.state) }
        self.publish = publish
    }

    /// Starts the sampler's thread, which runs until the process exits. Call this method only once.
    public func start() throws(SystemError) {
        try Thread.start(name: "pg-statistics") { [self] in run() }.detach()
    }

    /// Records that a client has just read the metrics, so that the sampler keeps the results fresh. Any
    /// thread may call this method.
    public func noteReader() { readAt.withLock { $0 = BootClock.now() } }

    private func rest(after answer: QueryResult, to question: SampledQuery) -> Duration {
        let least = question.isCostly ? answer.took * Self.restsForEach : .zero
        let isRead = readAt.withLock { $0.map { $0.elapsed < Self.idleTime } ?? false }
        return isRead ? least : max(least, min(answer.took * Self.idleRestsForEach, Self.idleTime))
    }

    private func run() {
        var memory = SamplerState()
        while true {
            let began = BootClock.now()
            let sample = take(&memory)
            publish(sample)
            var rest = max(Self.interval - began.elapsed, Self.retryInterval)
            if case .notRunning = sample { rest = Self.retryInterval }
            Deadline.pause(rest)
        }
    }

    private func take(_ memory: inout SamplerState) -> Sample {
        guard isUp() else {
            memory.session = nil
            return .notRunning
        }
        let isOld = memory.session != nil
        do {
            return .answers(try ask(&memory))
        } catch {
            memory.session = nil
            // A kept session may have failed only because Postgres was restarted. In that case the queries
            // are retried once in a new session.
            guard isOld else { return .failed(error.description) }
        }
        do { return .answers(try ask(&memory)) } catch {
            memory.session = nil
            return .failed(error.description)
        }
    }

    func ask(_ memory: inout SamplerState) throws(PostgresError) -> [QueryResult] {
        let deadline = Deadline.after(Self.budget)
        let session = try instance.session(keptIn: &memory.session, Self.settings, until: deadline)
        var answers: [QueryResult] = []
        for question in questions(session.version.major) {
            if let kept = memory.answers[question.statement],
                kept.at.elapsed < rest(after: kept.answer, to: question)
            {
                answers.append(kept.answer)
                continue
            }
            let answer = try ask(question, session, &memory.warning)
            let mayStandIn = question.isCostly || answer.rows.count > Self.manyRows
            memory.answers[question.statement] = mayStandIn ? (answer, BootClock.now()) : nil
            answers.append(answer)
        }
        return answers
    }

    private func ask(
        _ question: SampledQuery, _ session: Connection, _ warning: inout ThrottledWarning
    ) throws(PostgresError) -> QueryResult {
        let began = BootClock.now()
        var rows: [[String?]] = []
        do { rows = try session.query(question.statement, until: .after(Self.timeout)).cells } catch {
            // If the server reports an error for one query, such as a timeout, that query gets an empty
            // result and the other queries still run.
            guard case .server = error.kind, !session.isBroken else { throw error }
            warning.log("some metrics are missing", [("error", error.description)])
        }
        return QueryResult(rows: rows, took: began.elapsed)
    }

    private static let settings =
        SessionOptions.unlogged + [
            "statement_timeout=\(budget.wholeSeconds)s", "lock_timeout=1s",
            "default_transaction_read_only=on",
        ]
}

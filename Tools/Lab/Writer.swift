internal import Platform
internal import Synchronization

/// Applications, one per endpoint, that each write a unique row every beat and note what was acknowledged.
///
/// What Postgres acknowledged and is not there afterwards was lost; the longest time between two
/// acknowledgements, through any endpoint, is the write downtime.
public final class Writer: Sendable {
    public struct Acknowledged: Sendable {
        public var id: Int64
        public var endpoint: String
        public var sent: Moment
        public var at: Moment
    }

    /// A stretch of time without any acknowledged write.
    public struct Gap: Sendable {
        public var from: Moment
        public var until: Moment
        public var length: Duration { until - from }
    }

    public static let table = "lab_writes"
    /// The usual time between two writes through one endpoint, from start to start.
    public static let beat: Duration = .milliseconds(10)
    /// Between two logins at a member's own Postgres, which forks for each even while it refuses them.
    private static let loginPause: Duration = .milliseconds(50)
    /// An application's timeout: longer than any switchover, shorter than a person would wait.
    private let limit: Duration
    /// Far above what a test of some minutes writes (3 endpoints x 100 per second); a bound all the same.
    private static let mostRecords = 1_000_000

    private struct State {
        var acknowledged: [Acknowledged] = []
        var errors: [String: Int] = [:]
        var failuresByEndpoint: [String: Int] = [:]
        var stopped = false
    }

    /// Shared by all writers of this process: a cluster outlives a writer, and its table the rows.
    private static let lastID = Atomic<Int64>(0)

    private let endpoints: [Endpoint]
    private let beat: Duration
    private let staysAtStandbys: Bool
    private let state = Mutex(State())
    private let threads = Mutex<[Thread]>([])

    /// - Parameter staysAtStandbys: for the members' own endpoints. A hundred logins a second at each
    ///   standby would take the processor from what is measured.
    public init(
        through endpoints: [Endpoint], every beat: Duration = Writer.beat, staysAtStandbys: Bool = false,
        limit: Duration = .seconds(2)
    ) {
        self.limit = limit
        self.endpoints = endpoints
        self.staysAtStandbys = staysAtStandbys
        self.beat = beat
    }

    /// Makes the table through one endpoint; run once per database.
    public static func prepare(_ endpoint: Endpoint) throws {
        let session = try Session(endpoint, within: .seconds(30))
        try session.run(
            "create table if not exists \(table)(id bigint primary key, door text not null)",
            within: .seconds(30))
        try session.run(
            "create table if not exists \(SingleWriterWatch.table)(node text not null)", within: .seconds(30))
    }

    public func start() throws {
        for endpoint in endpoints {
            let thread = try Thread.start(name: "writer-\(endpoint.node)") { [self] in
                write(through: endpoint)
            }
            threads.withLock { $0.append(thread) }
        }
    }

    /// Ends the writing and waits for the last statements.
    public func stop() {
        state.withLock { $0.stopped = true }
        let running = threads.withLock { threads in
            defer { threads = [] }
            return threads
        }
        running.forEach { $0.join() }
    }

    public var acknowledged: [Acknowledged] { state.withLock { $0.acknowledged } }
    public var count: Int { state.withLock { $0.acknowledged.count } }
    /// Each kind of failure with its number, the most frequent first.
    public var errors: [(String, Int)] {
        state.withLock { $0.errors.sorted { ($1.value, $0.key) < ($0.value, $1.key) } }
    }

    /// How many connections and writes through an endpoint were refused, cut, or not answered in time.
    public func failures(through endpoint: Endpoint) -> Int {
        state.withLock { $0.failuresByEndpoint[endpoint.node] ?? 0 }
    }

    /// The longest gap that began at or after `start`, or that `start` fell into.
    public func longestGap(since start: Moment, until end: Moment = .current) -> Gap {
        let moments = acknowledged.map(\.at).filter { $0 <= end }.sorted()
        var last = moments.last { $0 < start } ?? start
        var longest = Gap(from: last, until: last)
        for moment in moments.filter({ $0 >= start }) + [end] {
            if moment - last > longest.length { longest = Gap(from: last, until: moment) }
            last = moment
        }
        return longest
    }

    /// The rows that were acknowledged and are not in the database behind `endpoint`.
    public func lost(readingFrom endpoint: Endpoint) throws -> [Acknowledged] {
        // Taken first: what is acknowledged while the table is read need not be in what was read.
        let promised = acknowledged
        let session = try Session(endpoint, within: .seconds(10))
        let present = Set(
            try session.run("select id from \(Writer.table)", within: .seconds(30)).compactMap { row in
                row.first.flatMap { $0 }.flatMap { Int64($0) }
            })
        return promised.filter { !present.contains($0.id) }
    }

    private func write(through endpoint: Endpoint) {
        var session: Session?
        while !state.withLock({ $0.stopped || $0.acknowledged.count >= Writer.mostRecords }) {
            let began = Moment.current
            do throws(SessionError) {
                let open = try Session.reusing(session, at: endpoint, within: limit)
                session = open
                try insert(open, endpoint)
            } catch .refused(let code, let message) {
                note("\(code) \(message)", at: endpoint)
                // A standby stays one for this connection's life as far as an application knows.
                if !staysAtStandbys { session = nil }
            } catch {
                note(error.description, at: endpoint)
                session = nil
            }
            let logsInAgain = staysAtStandbys && session == nil
            pause((logsInAgain ? max(beat, Writer.loginPause) : beat) - (.current - began))
        }
    }

    private func insert(_ session: Session, _ endpoint: Endpoint) throws(SessionError) {
        let id = Writer.lastID.add(1, ordering: .relaxed).newValue
        let sent = Moment.current
        try session.run(
            "insert into \(Writer.table) values (\(id), '\(endpoint.node)')", within: limit)
        let record = Acknowledged(id: id, endpoint: endpoint.node, sent: sent, at: .current)
        state.withLock { $0.acknowledged.append(record) }
    }

    private func note(_ error: String, at endpoint: Endpoint) {
        let kind = String(error.prefix(200))
        state.withLock { state in
            state.failuresByEndpoint[endpoint.node, default: 0] += 1
            if state.errors.count < 200 || state.errors[kind] != nil { state.errors[kind, default: 0] += 1 }
        }
    }
}

public import Platform
internal import Supervision
internal import Synchronization

/// Asks the local Postgres a fixed list of questions now and then, on a thread and a session of its own, so
/// that checks and metrics need not ask anybody.
public final class StatisticsSampler: Sendable {
    /// The time between the starts of two samples.
    static let interval = Duration.seconds(10)
    /// The interval while Postgres is not up.
    static let retryInterval = Duration.seconds(1)
    /// The `statement_timeout` of one question.
    static let budget = Duration.seconds(5)
    /// Giving up before Postgres does would lose the session, and the answers to all questions with it.
    private static let timeout = budget + .seconds(2)
    /// A costly question rests so many times as long as it took: sizes of many tables take seconds.
    private static let restsForEach: Int64 = 100
    /// While nobody reads the answers, those rest longer, and so do answers about many databases.
    private static let (idleRestsForEach, manyRows): (Int64, Int) = (2000, 200)
    /// The time after which a reader counts as gone, and the longest rest for that reason.
    private static let idleTime = Duration.seconds(600)

    public struct Question: Sendable {
        let statement: String
        let isCostly: Bool

        /// - Parameters:
        ///   - statement: it only reads, on a primary and a standby alike.
        ///   - isCostly: its last answer may stand in for minutes.
        public init(_ statement: String, isCostly: Bool = false) {
            self.statement = statement
            self.isCostly = isCostly
        }
    }

    /// What the sampler's thread keeps between two samples.
    struct Memory {
        fileprivate var session: Connection?
        /// The answers that may stand in for the next, by their statements.
        fileprivate var answers: [String: (answer: Answer, at: Instant)] = [:]
        fileprivate var warning = ThrottledWarning()
    }

    public struct Answer: Sendable {
        public var rows: [[String?]]
        public var took: Duration
    }

    public enum Sample: Sendable {
        /// An answer for each question, in their order.
        case answers([Answer])
        /// Why there are none.
        case failed(String)
        case notRunning
    }

    private let instance: PostgresInstance
    private let questions: @Sendable (Int) -> [Question]
    private let isUp: @Sendable () -> Bool
    private let publish: @Sendable (Sample) -> Void
    private let readAt = Mutex<Instant?>(nil)

    /// - Parameters:
    ///   - questions: for a major version of Postgres.
    ///   - poller: tells whether there is anybody to ask.
    ///   - publish: called on the sampler's thread with each sample.
    public init(
        instance: PostgresInstance, questions: @escaping @Sendable (Int) -> [Question],
        poller: PostgresPoller,
        publish: @escaping @Sendable (Sample) -> Void
    ) {
        self.instance = instance
        self.questions = questions
        isUp = { [.primary, .standby].contains(poller.latest?.state) }
        self.publish = publish
    }

    /// Starts the thread, which ends with the process; called once.
    public func start() throws(SystemError) {
        try Thread.start(name: "pg-statistics") { [self] in run() }.detach()
    }

    /// Somebody reads all the answers. From any thread.
    public func noteReader() { readAt.withLock { $0 = BootClock.now() } }

    private func rest(after answer: Answer, to question: Question) -> Duration {
        let least = question.isCostly ? answer.took * Self.restsForEach : .zero
        let isRead = readAt.withLock { $0.map { $0.elapsed < Self.idleTime } ?? false }
        return isRead ? least : max(least, min(answer.took * Self.idleRestsForEach, Self.idleTime))
    }

    private func run() {
        var memory = Memory()
        while true {
            let began = BootClock.now()
            let sample = take(&memory)
            publish(sample)
            var rest = max(Self.interval - began.elapsed, Self.retryInterval)
            if case .notRunning = sample { rest = Self.retryInterval }
            Deadline.pause(rest)
        }
    }

    private func take(_ memory: inout Memory) -> Sample {
        guard isUp() else {
            memory.session = nil
            return .notRunning
        }
        let isOld = memory.session != nil
        do {
            return .answers(try ask(&memory))
        } catch {
            memory.session = nil
            // An old session may have ended with its Postgres: only a new one tells.
            guard isOld else { return .failed(error.description) }
        }
        do { return .answers(try ask(&memory)) } catch {
            memory.session = nil
            return .failed(error.description)
        }
    }

    func ask(_ memory: inout Memory) throws(PostgresError) -> [Answer] {
        let deadline = Deadline.after(Self.budget)
        let session = try instance.session(keptIn: &memory.session, Self.settings, until: deadline)
        var answers: [Answer] = []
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
        _ question: Question, _ session: Connection, _ warning: inout ThrottledWarning
    ) throws(PostgresError) -> Answer {
        let began = BootClock.now()
        var rows: [[String?]] = []
        do { rows = try session.query(question.statement, until: .after(Self.timeout)).cells } catch {
            // One that takes too long must not cost the others.
            guard case .server = error.kind, !session.isBroken else { throw error }
            warning.log("some metrics are missing", [("error", error.description)])
        }
        return Answer(rows: rows, took: began.elapsed)
    }

    private static let settings =
        SessionOptions.unlogged + [
            "statement_timeout=\(budget.wholeSeconds)s", "lock_timeout=1s",
            "default_transaction_read_only=on",
        ]
}

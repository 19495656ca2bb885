internal import Consensus
public import Platform
internal import Supervision

/// Asks the local Postgres a fixed list of questions now and then, on a thread and a session of its own, so
/// that checks and metrics need not ask anybody.
public final class StatisticsSampler: Sendable {
    /// Between the beginnings of two samples.
    static let interval = Duration.seconds(10)
    /// While Postgres is not up.
    static let impatience = Duration.seconds(1)
    /// For one question; Postgres itself ends it then.
    static let budget = Duration.seconds(5)
    /// Who gives up before Postgres does loses the session, and the answers to all questions with it.
    private static let patience = budget + .seconds(2)
    /// What takes long rests long: sizes of thousands of tables do.
    private static let restsForEach = 20
    private static let longestRest = Duration.seconds(30)

    public struct Answer: Sendable {
        public var rows: [[String?]]
        /// In nanoseconds.
        public var took: Int64
    }

    public enum Sample: Sendable {
        /// An answer for each question, in their order.
        case answers([Answer])
        /// Why there are none.
        case failed(String)
        case notRunning
    }

    private let site: PostgresSite
    private let questions: [String]
    private let isUp: @Sendable () -> Bool
    private let publish: @Sendable (Sample) -> Void

    /// - Parameters:
    ///   - questions: statements that only read, for a primary and a standby alike.
    ///   - poller: tells whether there is anybody to ask.
    ///   - publish: called on the sampler's thread with each sample.
    public init(
        site: PostgresSite, questions: [String], poller: PostgresPoller,
        publish: @escaping @Sendable (Sample) -> Void
    ) {
        self.site = site
        self.questions = questions
        isUp = { [.primary, .standby].contains(poller.latest?.state) }
        self.publish = publish
    }

    /// Starts the thread, which ends with the process; called once.
    public func start() throws(SystemError) {
        try Thread.start(name: "pg-statistics") { [self] in run() }.detach()
    }

    private func run() {
        var session: Session?
        while true {
            let began = BootClock.now()
            let sample = take(&session)
            publish(sample)
            let took = Duration.nanoseconds(BootClock.now() - began)
            var rest = min(max(Self.interval - took, took * Self.restsForEach), Self.longestRest)
            if case .notRunning = sample { rest = Self.impatience }
            BootClock.sleep(nanoseconds: rest.nanoseconds)
        }
    }

    private func take(_ session: inout Session?) -> Sample {
        guard isUp() else {
            session = nil
            return .notRunning
        }
        let isOld = session != nil
        do {
            return .answers(try ask(&session))
        } catch {
            session = nil
            // An old session may have ended with its Postgres: only a new one tells.
            guard isOld else { return .failed(error.description) }
        }
        do { return .answers(try ask(&session)) } catch {
            session = nil
            return .failed(error.description)
        }
    }

    func ask(_ session: inout Session?) throws(PostgresError) -> [Answer] {
        let usable: Session
        if let session, !session.isBroken {
            usable = session
        } else {
            usable = try Session.open(parameters, until: Deadline.after(Self.budget))
            session = usable
        }
        var answers: [Answer] = []
        for question in questions {
            let began = BootClock.now()
            let rows: [[String?]]
            do throws(PostgresError) {
                rows = try usable.query(question, until: Deadline.after(Self.patience)).cells
            } catch {
                // One that this version, or a database of so many tables, can't answer must not cost the
                // others.
                guard case .server = error.kind, !usable.isBroken else { throw error }
                rows = []
            }
            answers.append(Answer(rows: rows, took: BootClock.now() - began))
        }
        return answers
    }

    private var parameters: [String: String] {
        site.localParameters.merging([
            "options": PostgresSite.ownSettings
                + " -c statement_timeout=\(Self.budget.components.seconds)s -c lock_timeout=1s "
                + "-c default_transaction_read_only=on -c idle_session_timeout=0 "
                + "-c client_min_messages=error -c DateStyle=ISO -c TimeZone=UTC"
        ]) { $1 }
    }
}

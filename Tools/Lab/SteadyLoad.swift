internal import Platform
internal import Synchronization

/// pgbench's own transactions at a fixed rate, which by default leaves most of a small machine to the
/// cluster.
///
/// pgbench ends when its sessions do, so it is started again and again, at each endpoint in turn. A run that
/// fails is no finding: the tables tell what was done. `PgBench.prepare` makes them.
public final class SteadyLoad: Sendable {
    private let hasEnded = Atomic(false)
    private let thread = Mutex<Thread?>(nil)

    /// Begins at once, and goes on until `stop`.
    public init(through endpoints: [Endpoint], perSecond: Int = 50, clients: Int = 4) throws {
        let pace = ["--rate", String(perSecond)]
        let started = try Thread.start(name: "pgbench") { [self] in
            var failures = 0
            for turn in 0... {
                if hasEnded.load(ordering: .relaxed) { return }
                let endpoint = endpoints[turn % endpoints.count]
                let result = try? PgBench.run(endpoint, pace, clients: clients, for: .seconds(10))
                failures = result == nil ? failures + 1 : 0
                if failures >= endpoints.count { pause(.milliseconds(200)) }
            }
        }
        thread.withLock { $0 = started }
    }

    /// Waits for the last run.
    public func stop() {
        hasEnded.store(true, ordering: .relaxed)
        thread.withLock { $0.take() }?.join()
    }

    /// How many transactions there have been.
    public static func count(at endpoint: Endpoint) throws -> Int? {
        try ask("select count(*) from pgbench_history", endpoint).flatMap { Int($0) }
    }

    /// Whether there were transactions, and none is there in part.
    public static func booksBalance(at endpoint: Endpoint) throws -> Bool {
        let question = """
            select (select sum(delta) from pgbench_history) = all (array[
                (select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers),
                (select sum(bbalance) from pgbench_branches)])
            """
        return try ask(question, endpoint) == "t"
    }

    private static func ask(_ question: String, _ endpoint: Endpoint) throws -> String? {
        try Session(endpoint, within: .seconds(10)).value(question, within: .seconds(30))
    }
}

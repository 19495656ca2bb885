/// pgbench's own transactions at a fixed rate, which by default leaves most of a small machine to the
/// cluster.
///
/// pgbench ends when its sessions do, so it is started again and again, at each endpoint in turn. A run that
/// fails is no finding: the tables tell what was done. `PgBench.prepare` makes them.
public final class SteadyLoad: Sendable {
    private let routine: Routine

    /// Begins at once, and goes on until `stop`.
    public convenience init(through endpoints: [Endpoint], perSecond: Int = 50, clients: Int = 4) throws {
        try self.init(
            through: endpoints, ["--rate", String(perSecond)], clients: clients, runs: .seconds(10))
    }

    /// - Parameter length: of one run, after which all clients log in anew.
    public init(through endpoints: [Endpoint], _ options: [String], clients: Int, runs length: Duration)
        throws
    {
        routine = try Routine("pgbench", state: (turn: 0, failures: 0)) { state in
            let endpoint = endpoints[state.turn % endpoints.count]
            let result = try? PgBench.run(endpoint, options, clients: clients, for: length)
            state = (state.turn + 1, result == nil ? state.failures + 1 : 0)
            if state.failures >= endpoints.count { pause(.milliseconds(200)) }
        }
    }

    /// Waits for the last run.
    public func stop() { routine.stop() }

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

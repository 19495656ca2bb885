internal import FoundationEssentials

/// Postgres's own load generator.
public enum PgBench {
    public struct Result: Sendable {
        public var milliseconds: Double
        public var perSecond: Double
        public var transactions: Double

        public static let values: [(String, @Sendable (Result) -> Double)] = [
            ("latency in ms", { $0.milliseconds }), ("commits per second", { $0.perSecond }),
        ]
    }

    /// Transactions of one row.
    ///
    /// - Parameter directory: for its script; anybody must be able to read there.
    public static func commit(
        _ endpoint: Endpoint, clients: Int, for length: Duration, in directory: String
    ) throws -> Result {
        let script = directory + "/commit.sql"
        try Machine().write("insert into commits (text) values ('one row');\n", to: script)
        return try run(endpoint, ["-M", "prepared", "-f", script], clients: clients, for: length)
    }

    /// Makes the tables that its own transactions need, of a hundred thousand rows each time `scale`.
    ///
    /// - Parameter steps: its `--init-steps`.
    public static func prepare(_ endpoint: Endpoint, scale: Int, steps: String = "dtgvp") throws {
        let words = ["-i", "-q", "-I", steps, "-s", String(scale)]
        let outcome = try attempt(endpoint, words, within: .seconds(300 + 10 * scale))
        if outcome.status != 0 { throw LabError("pgbench -i: \(outcome.error)") }
    }

    /// - Parameter options: which transactions, and how.
    /// - Parameter environment: further variables for pgbench.
    public static func run(
        _ endpoint: Endpoint, _ options: [String], clients: Int, for length: Duration,
        environment: [String: String] = [:]
    ) throws -> Result {
        let outcome = try attempt(
            endpoint,
            options + ["-n", "-c", String(clients), "-j", String(min(clients, 2))]
                + ["-T", String(Int(length.seconds))], within: length + .seconds(60), environment: environment
        )
        func number(after words: String) -> Double? {
            outcome.output.split(separator: "\n").first { $0.hasPrefix(words) }.flatMap { line in
                line.dropFirst(words.count).split(separator: " ").first.flatMap { Double($0) }
            }
        }
        guard outcome.status == 0, let latency = number(after: "latency average = "),
            let rate = number(after: "tps = "),
            let count = number(after: "number of transactions actually processed: ")
        else { throw LabError("pgbench: \(outcome.error) \(outcome.output)") }
        return Result(milliseconds: latency, perSecond: rate, transactions: count)
    }

    private static func attempt(
        _ endpoint: Endpoint, _ options: [String], within limit: Duration, environment: [String: String] = [:]
    ) throws -> Tool.Outcome {
        // A machine that has lost its power sends no reset.
        let database =
            "dbname=\(endpoint.database) keepalives_idle=1 keepalives_interval=1 tcp_user_timeout=3000"
            + endpoint.parameters.map { " \($0)=\($1)" }.joined()
        let place = ["-h", endpoint.address, "-p", String(endpoint.port), "-U", endpoint.user, database]
        return try Tool.attempt(
            ["\(try Machine().postgresBin)/pgbench"] + options + place,
            environment: environment.merging(["PGPASSWORD": endpoint.password]) { $1 }, within: limit)
    }
}

extension Endpoint {
    /// Has a whole table sent and throws it away.
    public func copyOut(_ table: String, within limit: Duration) throws {
        let words = "\"$0\" -XqAt -h \(address) -p \(port) -U \(user) -c 'copy \(table) to stdout' postgres"
        let outcome = try Tool.attempt(
            ["sh", "-c", words + " >/dev/null", "\(try Machine().postgresBin)/psql"],
            environment: ["PGPASSWORD": password], within: limit)
        if outcome.status != 0 { throw LabError("copying \(table): \(outcome.error)") }
    }
}

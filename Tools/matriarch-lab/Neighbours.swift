import Lab

/// The clients of one port that `NeighbourBench` measures: a reader, pg_dump, and sessions that only stay
/// open. They read pgbench's tables, and all of them use TLS.
final class Neighbours {
    private static let timeout = Duration.seconds(120)
    /// The first statement of each session. The first session is the reader.
    private static let openings =
        ["select"] + repeatElement(["select", "begin read only; select"], count: 5).joined()

    private let endpoint: Endpoint
    private let accounts: Int
    private var sessions: [Session] = []
    private var endedCount = 0

    /// - Parameter accounts: the number of rows in pgbench_accounts.
    init(at endpoint: Endpoint, accounts: Int) throws {
        var secure = endpoint
        secure.parameters["sslmode"] = "require"
        (self.endpoint, self.accounts) = (secure, accounts)
        sessions = try Self.openings.indices.map(open)
    }

    /// Reads one row after another, with a millisecond between them, and returns the latency of each read.
    func read(for length: Duration) throws -> [Duration] {
        var latencies: [Duration] = []
        let end = Moment.current + length
        while .current < end {
            let statement =
                "select abalance from pgbench_accounts where aid = \(Int.random(in: 1...accounts))"
            let start = Moment.current
            if try survives(0, running: statement) { latencies.append(.current - start) }
            pause(.milliseconds(1))
        }
        return latencies
    }

    /// Dumps the database to /dev/null and returns the time that pg_dump took.
    func dump() throws -> Duration {
        let words = [
            "\(try Machine().postgresBin)/pg_dump", "--no-sync", "-f", "/dev/null", "-h", endpoint.address,
            "-p", "\(endpoint.port)", "-U", endpoint.user, endpoint.database,
        ]
        let start = Moment.current
        let outcome = try Tool.attempt(
            words, environment: ["PGPASSWORD": endpoint.password, "PGSSLMODE": "require"],
            within: Self.timeout)
        if outcome.status != 0 { throw LabError("pg_dump through port \(endpoint.port): \(outcome.error)") }
        return .current - start
    }

    /// Checks every session, and returns how many have ended since the previous call.
    func takeEndedCount() throws -> Int {
        for place in sessions.indices { _ = try survives(place, running: "select") }
        defer { endedCount = 0 }
        return endedCount
    }

    /// A session that has ended is counted and replaced. Any other failure is thrown.
    private func survives(_ place: Int, running statement: String) throws -> Bool {
        do {
            try sessions[place].run(statement, within: Self.timeout)
            return true
        } catch {
            guard case .broken = error else { throw error }
            printLine("  a session through port \(endpoint.port) ended: \(error)")
            endedCount += 1
            sessions[place] = try open(place)
            return false
        }
    }

    private func open(_ place: Int) throws -> Session {
        let session = try Session(endpoint, within: Self.timeout)
        try session.run(Self.openings[place])
        return session
    }
}

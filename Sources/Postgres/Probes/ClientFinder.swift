public import Platform

/// Finds out where the client of a server process comes from.
public final class ClientFinder {
    /// The time for one answer, including a new session.
    private static let budget = Duration.seconds(1)

    private let line: Line
    private let worker: WorkerThread
    let loop: EventLoop
    private let rest: Duration
    private var hangUp: TimerID?
    private var warning = ThrottledWarning()

    /// - Parameter rest: how long a session is kept after a question: one cancel is often followed by more.
    public init(instance: PostgresInstance, loop: EventLoop, rest: Duration = .seconds(10))
        throws(SystemError)
    {
        line = Line(instance)
        worker = try WorkerThread(name: "pg-clients", loop: loop, capacity: 256)
        (self.loop, self.rest) = (loop, rest)
    }

    /// - Parameter found: called on the loop with the client's address and port as Postgres sees them, or
    ///   nil when the process has no client over TCP; never when Postgres does not say in time.
    public func find(_ process: Int32, _ found: @escaping (SocketAddress?) -> Void) {
        run({ line throws(PostgresError) in try line.client(of: process) }) { client in
            if let client { found(client) }
        }
    }

    /// - Parameters:
    ///   - role: its name in hexadecimal, since a client sends it in no known encoding.
    ///   - found: called on the loop with `StoredKey:ServerKey`, or nil when the role has no SCRAM password;
    ///     never when Postgres does not say in time.
    public func findVerifier(of role: String, _ found: @escaping (String?) -> Void) {
        let question = """
            select split_part(rolpassword, '$', 3) from pg_authid where rolpassword like 'SCRAM-SHA-256$%'
                and encode(convert_to(rolname, current_setting('server_encoding')), 'hex') = $1
            """
        run({ line throws(PostgresError) in try line.query(question, [role]).value }) { keys in
            if let keys { found(keys) }
        }
    }

    /// A client's session.
    public struct Backend: Hashable, Sendable {
        public let pid: Int32
        public let user: String
        public let database: String
        public let application: String
        public let state: String
        public let usesTLS: Bool
        /// Nil on the unix socket.
        public let client: SocketAddress?
    }

    /// Lists the clients' sessions in the order of their processes, without those of the agent.
    ///
    /// - Parameter found: called on the loop; with nil when Postgres does not answer in time.
    public func list(after process: Int32, limit: Int, _ found: @escaping ([Backend]?) -> Void) {
        run({ line throws(PostgresError) in try line.backends(after: process, limit: limit) }, found)
    }

    /// Runs `job` on the worker's thread.
    ///
    /// - Parameter done: called on the loop; with nil when Postgres does not answer in time.
    func run<Answer: Sendable>(
        _ job: @escaping @Sendable (Line) throws(PostgresError) -> Answer, _ done: @escaping (Answer?) -> Void
    ) {
        let line = line
        let attempt: @Sendable () -> Result<Answer, PostgresError> = {
            Result { () throws(PostgresError) in try job(line) }
        }
        do {
            try worker.submit(attempt) { [self] result in
                switch result {
                case .success(let answer): done(answer)
                case .failure(let error):
                    warning.log(
                        "the agent can't look up a client's session in Postgres",
                        [("error", error.description)])
                    done(nil)
                }
            }
        } catch {
            warning.log(
                "internal error: the lookup of a client's session could not be queued",
                [("error", error.description)])
            done(nil)
        }
        if let hangUp { loop.cancel(hangUp) }
        hangUp = loop.after(rest) { [weak self] in
            // If the job is refused, other queries are queued, and they restart the timer.
            try? self?.worker.submit({ line.hangUp() }, then: {})
        }
    }

    /// One session for all questions: cancels need no password, and each would cost the server a process.
    ///
    /// `@unchecked Sendable`: used on the worker's thread only.
    final class Line: @unchecked Sendable {
        private static let question = """
            select host(client_addr), client_port from pg_stat_activity where pid = $1
            """

        private static let listing = """
            select host(client_addr), client_port, pid, usename, datname, application_name, state, ssl
            from pg_stat_activity left join pg_stat_ssl using (pid)
            where backend_type = 'client backend' and pid > $1
                and usename is not null and (usename <> session_user or client_addr is not null)
            order by pid limit $2
            """

        private let instance: PostgresInstance
        private var session: Connection?

        init(_ instance: PostgresInstance) { self.instance = instance }

        func client(of process: Int32) throws(PostgresError) -> SocketAddress? {
            try query(Self.question, ["\(process)"]).first.flatMap(Self.client)
        }

        func backends(after process: Int32, limit: Int) throws(PostgresError) -> [Backend] {
            try query(Self.listing, ["\(process)", "\(limit)"]).cells.map { row in
                Backend(
                    pid: row[2].flatMap { Int32($0) } ?? 0, user: row[3] ?? "", database: row[4] ?? "",
                    application: row[5] ?? "", state: row[6] ?? "", usesTLS: row[7] == "t",
                    client: Self.client(in: row))
            }
        }

        func query(_ statement: String, _ values: [String?] = []) throws(PostgresError) -> Connection.Rows {
            let deadline = Deadline.after(ClientFinder.budget)
            // The server may have ended the session since. Then a new session is used.
            if let rows = try? session?.query(statement, values, until: deadline) { return rows }
            session = nil
            let new = try instance.openSession(until: deadline)
            let rows = try new.query(statement, values, until: deadline)
            session = new.isBorrowed ? nil : new
            return rows
        }

        func hangUp() { session = nil }

        private static func client(in row: [String?]) -> SocketAddress? {
            guard let host = row[0], let port = row[1].flatMap({ UInt16($0) }) else { return nil }
            return SocketAddress(host: host, port: port)
        }
    }
}

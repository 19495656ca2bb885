public import Platform

/// Looks up information about clients in the local Postgres: the client address of a backend, the list of
/// sessions, and a role's SCRAM keys. The queries run on a worker thread, so that they never block the event
/// loop.
public final class ClientFinder {
    /// The timeout for one query, including the time to open a new session.
    private static let budget = Duration.seconds(1)

    private let line: LookupSession
    private let worker: WorkerThread
    let loop: EventLoop
    private let rest: Duration
    private var hangUp: TimerID?
    private var warning = ThrottledWarning()

    /// Creates the finder and its worker thread.
    ///
    /// - Parameter rest: How long the session stays open after the last query. It is kept because one cancel
    ///   request is often followed by more.
    public init(instance: PostgresInstance, loop: EventLoop, rest: Duration = .seconds(10))
        throws(SystemError)
    {
        line = LookupSession(instance)
        worker = try WorkerThread(name: "pg-clients", loop: loop, capacity: 256)
        (self.loop, self.rest) = (loop, rest)
    }

    /// Looks up the address of the client that is connected to the backend with the PID `process`.
    ///
    /// - Parameter found: Called on the event loop with the client's address and port as Postgres sees them,
    ///   or with nil if the backend has no TCP client. It is never called if Postgres does not answer in
    ///   time.
    public func find(_ process: Int32, _ found: @escaping (SocketAddress?) -> Void) {
        run({ line throws(PostgresError) in try line.client(of: process) }) { client in
            if let client { found(client) }
        }
    }

    /// Looks up the keys of a role's SCRAM password.
    ///
    /// - Parameters:
    ///   - role: The bytes of the role's name in hexadecimal, because the encoding in which a client sends
    ///     the name is unknown.
    ///   - found: Called on the event loop with `StoredKey:ServerKey`, or with nil if the role has no SCRAM
    ///     password. It is never called if Postgres does not answer in time.
    public func findVerifier(of role: String, _ found: @escaping (String?) -> Void) {
        let question = """
            select split_part(rolpassword, '$', 3) from pg_authid where rolpassword like 'SCRAM-SHA-256$%'
                and encode(convert_to(rolname, current_setting('server_encoding')), 'hex') = $1
            """
        run({ line throws(PostgresError) in try line.query(question, [role]).value }) { keys in
            if let keys { found(keys) }
        }
    }

    /// One client session, as shown by `pg_stat_activity`.
    public struct Backend: Hashable, Sendable {
        public let pid: Int32
        public let user: String
        public let database: String
        public let application: String
        public let state: String
        public let usesTLS: Bool
        /// The client's address and port; nil if the client is connected over the Unix socket.
        public let client: SocketAddress?
    }

    /// Lists up to `limit` client sessions whose PID is greater than `process`, in the order of their PIDs.
    /// The agent's own sessions are left out.
    ///
    /// - Parameter found: Called on the event loop with the sessions, or with nil if Postgres does not answer
    ///   in time.
    public func list(after process: Int32, limit: Int, _ found: @escaping ([Backend]?) -> Void) {
        run({ line throws(PostgresError) in try line.backends(after: process, limit: limit) }, found)
    }

    /// Runs `job` on the worker thread, with the shared Postgres session.
    ///
    /// - Parameter done: Called on the event loop with the job's result, or with nil if the job fails or
    ///   Postgres does not answer in time.
    func run<Answer: Sendable>(
        _ job: @escaping @Sendable (LookupSession) throws(PostgresError) -> Answer,
        _ done: @escaping (Answer?) -> Void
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
            // An error can be ignored. It means that the worker's queue is full of other queries, and each
            // query restarts this timer.
            try? self?.worker.submit({ line.hangUp() }, then: {})
        }
    }

    /// The Postgres session that all lookups share. Anybody can send cancel requests without a password, so a
    /// new session for each lookup would let a stranger make the server start many processes.
    ///
    /// The class is `@unchecked Sendable` because only the worker thread uses it.
    final class LookupSession: @unchecked Sendable {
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
            // The server may have terminated the kept session since its last use, so a failed query is
            // retried in a new session.
            if let rows = try? session?.query(statement, values, until: deadline) { return rows }
            session = nil
            let new = try instance.openSession(until: deadline)
            let rows = try new.query(statement, values, until: deadline)
            session = new.isInForeignDatabase ? nil : new
            return rows
        }

        func hangUp() { session = nil }

        private static func client(in row: [String?]) -> SocketAddress? {
            guard let host = row[0], let port = row[1].flatMap({ UInt16($0) }) else { return nil }
            return SocketAddress(host: host, port: port)
        }
    }
}

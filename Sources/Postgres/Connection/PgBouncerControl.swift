public import Platform

/// Pauses and resumes a PgBouncer that runs in front of this node's proxy.
///
/// The agent pauses PgBouncer while the primary changes. PgBouncer then makes each client wait between two
/// transactions, so that no client gets an error.
public final class PgBouncerControl {
    /// The timeout for one `PAUSE` or `RESUME` command. `PAUSE` can be slow, because PgBouncer waits for
    /// running transactions to finish. If the timeout expires, the connection is closed, and PgBouncer
    /// cancels the pause.
    private static let budget = Duration.seconds(10)

    private static let retryEvery = Duration.seconds(1)
    /// The maximum number of attempts to send `RESUME`. A PgBouncer that is unreachable for that many
    /// attempts is assumed to have exited. It then needs no `RESUME`, because a pause does not survive a
    /// restart.
    private static let mostAttempts = 30

    private let parameters: [String: String]
    private let loop: EventLoop
    /// The thread that sends `PAUSE`. That command waits for running transactions, so `RESUME` has a separate
    /// thread and is never queued behind it.
    private let pauses: WorkerThread
    private let resumes: WorkerThread
    /// Whether PgBouncer should be paused, according to the latest request; nil before the first request.
    private var isPaused: Bool?

    /// Returns nil if `socket` does not have the form of a Postgres socket path.
    ///
    /// - Parameter socket: The path of PgBouncer's Unix socket, such as `/var/run/postgresql/.s.PGSQL.6432`.
    public init?(socket: String, loop: EventLoop) throws(SystemError) {
        guard let (directory, port) = Self.address(of: socket) else { return nil }
        parameters = [
            "host": directory, "port": port, "user": "pgbouncer", "dbname": "pgbouncer",
            "application_name": PostgresInstance.applicationName, "sslmode": "disable",
            "gssencmode": "disable",
        ]
        self.loop = loop
        pauses = try WorkerThread(name: "pgbouncer", loop: loop, capacity: 4)
        resumes = try WorkerThread(name: "pgbouncer", loop: loop, capacity: 4)
    }

    /// Splits the path of a Unix socket into the directory and the port, which libpq takes as `host` and
    /// `port`. Returns nil if the path does not end with `/.s.PGSQL.` and a port number.
    static func address(of socket: String) -> (directory: String, port: String)? {
        let name = "/.s.PGSQL."
        guard let range = socket.ranges(of: name).last, UInt16(socket[range.upperBound...]) != nil else {
            return nil
        }
        return (String(socket[..<range.lowerBound]), String(socket[range.upperBound...]))
    }

    /// Pauses PgBouncer if `wanted` is true, and resumes it otherwise. Does nothing if the previous request
    /// was the same. The command is sent in the background, so this method does not wait.
    public func pause(_ wanted: Bool) {
        guard wanted != isPaused else { return }
        isPaused = wanted
        if wanted { pause() } else { resume(attempt: 1) }
    }

    /// Resumes PgBouncer if the latest request was to pause it.
    public func release() { if isPaused == true { pause(false) } }

    private func pause() {
        sendCommand("PAUSE", pauses) { [weak self] error in
            if let error { Log.warning("PgBouncer: PAUSE failed: \(error)") }
            // If a resume was requested meanwhile, `RESUME` may have reached PgBouncer before `PAUSE` did.
            // `RESUME` is sent again, so that PgBouncer does not stay paused.
            if self?.isPaused == false { self?.resume(attempt: 1) }
        }
    }

    private func resume(attempt: Int) {
        sendCommand("RESUME", resumes) { [weak self] error in
            guard let error, !error.description.contains("not paused"), let self, isPaused == false else {
                return
            }
            guard attempt < Self.mostAttempts else {
                return Log.warning("PgBouncer: RESUME failed: \(error)")
            }
            loop.after(Self.retryEvery) { [weak self] in
                if self?.isPaused == false { self?.resume(attempt: attempt + 1) }
            }
        }
    }

    private func sendCommand(
        _ order: String, _ worker: WorkerThread, _ done: @escaping (PostgresError?) -> Void
    ) {
        let parameters = parameters
        let job: @Sendable () -> PostgresError? = {
            do throws(PostgresError) {
                let deadline = Deadline.after(Self.budget)
                _ = try Connection.open(parameters, until: deadline).command(order, until: deadline)
                return nil
            } catch { return error }
        }
        do { try worker.submit(job, then: done) } catch {
            Log.warning("PgBouncer: \(order) was not sent: \(error)")
        }
    }
}

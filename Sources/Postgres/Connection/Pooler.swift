public import Platform

/// A PgBouncer in front of this node's proxy. Paused while the primary changes, it lets its clients wait
/// between two transactions, and none of them notices.
public final class Pooler {
    /// How long a pause may take to begin: running transactions are waited for. One that is given up is
    /// undone.
    private static let budget = Duration.seconds(10)

    private static let retryEvery = Duration.seconds(1)
    /// A PgBouncer that can't be reached for so long is not there, and forgets its pause when it ends.
    private static let mostAttempts = 30

    private let parameters: [String: String]
    private let loop: EventLoop
    /// A pause waits for running transactions, and what ends it must not wait for that.
    private let pauses: WorkerThread
    private let resumes: WorkerThread
    /// The wanted state; nil before the first request.
    private var isPaused: Bool?

    /// - Parameter socket: PgBouncer's socket, such as `/var/run/postgresql/.s.PGSQL.6432`.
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

    /// The directory and the port as libpq takes them.
    static func address(of socket: String) -> (directory: String, port: String)? {
        let name = "/.s.PGSQL."
        guard let range = socket.ranges(of: name).last, UInt16(socket[range.upperBound...]) != nil else {
            return nil
        }
        return (String(socket[..<range.lowerBound]), String(socket[range.upperBound...]))
    }

    /// Tells PgBouncer, unless it was told the same last. Returns at once.
    public func pause(_ wanted: Bool) {
        guard wanted != isPaused else { return }
        isPaused = wanted
        if wanted { pause() } else { resume(attempt: 1) }
    }

    /// Ends a pause, if there is one.
    public func release() { if isPaused == true { pause(false) } }

    private func pause() {
        tell("PAUSE", pauses) { [weak self] error in
            if let error { Log.warning("PgBouncer: PAUSE failed: \(error)") }
            // The pause may have begun after the command that was to end it.
            if self?.isPaused == false { self?.resume(attempt: 1) }
        }
    }

    private func resume(attempt: Int) {
        tell("RESUME", resumes) { [weak self] error in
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

    private func tell(_ order: String, _ worker: WorkerThread, _ done: @escaping (PostgresError?) -> Void) {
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

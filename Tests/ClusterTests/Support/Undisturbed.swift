import Lab
import TestSupport
import Testing

/// The claim that clients notice nothing of a fault, as conditions and not as a time.
///
/// Between its making and `expect()`: no session through the endpoints was cut, no write through them failed,
/// and the primary's Postgres lives. A failover, a fence, a restart or a withdrawn route breaks one of
/// these, however quick it is.
struct Undisturbed {
    private let trial: Trial
    private let endpoints: [Endpoint]
    private let postmaster: Processes.Entry
    private let sessions: [(session: Session, backend: String?)]
    private let failures: [Int]

    /// - Parameter nodes: whose 5432 the fault must not touch; the primary's when nil.
    init(_ trial: Trial, through nodes: [ClusterNode]? = nil) throws {
        self.trial = trial
        let primary = try trial.cluster.primary()
        postmaster = try primary.process(.postmaster)
        endpoints = (nodes ?? [primary]).map(\.entrance)
        sessions = try endpoints.map { endpoint in
            let session = try Session(endpoint, within: Arena.timeout)
            return (session, try session.value("select pg_backend_pid()", within: Arena.timeout))
        }
        // What failed before is over once a write is acknowledged.
        try trial.writesGoOn(through: endpoints)
        failures = endpoints.map(trial.writer.failures)
    }

    /// Waits for more writes through each endpoint, so it also tells that they go on while a fault lasts.
    func expect(_ when: Comment? = nil, sourceLocation: SourceLocation = #_sourceLocation) throws {
        try trial.writesGoOn(through: endpoints)
        #expect(
            endpoints.map(trial.writer.failures) == failures,
            "\(when?.rawValue ?? "") writes failed: \(trial.writer.errors)", sourceLocation: sourceLocation)
        for (session, backend) in sessions {
            let now = try session.value("select pg_backend_pid()", within: Arena.timeout)
            #expect(now == backend, when, sourceLocation: sourceLocation)
        }
        #expect(Processes.isAlive(postmaster), when, sourceLocation: sourceLocation)
    }
}

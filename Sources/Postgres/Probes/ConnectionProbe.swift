public import Platform
public import Supervision

/// Tests at regular intervals whether Postgres still answers new connections. This detects a hung postmaster
/// even while existing sessions keep working.
///
/// The probe connects over the Unix socket as the agent's own role, which may use the connection slots that
/// are reserved for superusers.
public final class ConnectionProbe: Sendable {
    /// The time between the starts of two probes.
    public static let interval = Duration.seconds(3)
    /// A timeout that in practice never expires. A probe waits until Postgres answers, or until the server's
    /// own login timeout closes the connection.
    private static let untilItEnds = Duration.seconds(10 * 365 * 86400)
    /// While no problem is known, only one in this many probes runs queries, and the others only log in.
    /// Queries in a new backend cost more than the login itself.
    private static let queryTurns = 4

    /// The result of the probes so far.
    public struct ConnectionProbeResult: Hashable, Sendable {
        /// The start time of the latest probe that Postgres answered, whether it accepted or refused the
        /// login. The value is nil until a probe has been answered.
        public var passedAt: Instant?
        /// A message that tells the operator what to repair. It is nil until two probes in a row have found a
        /// problem, because a single failure may only mean that Postgres is stopping.
        public var advice: String?
        /// Postgres's error message about a missing or corrupt file. It is nil unless the latest probe got
        /// such an error and the probe before it also found a problem.
        public var damage: String?
        public var sessions: Int?
        fileprivate var lastFault: String?
        /// How often the postmaster had been scheduled when a connection last failed without an answer.
        fileprivate var postmasterRuns: UInt64?
        /// The number of login-only probes that remain before the next probe that runs queries.
        fileprivate var plainTurns = 0
    }

    private let instance: PostgresInstance
    private let tell: @Sendable (Shortage) -> Void
    /// The thread that runs the probe. The caller turns probing on with `want(true)` while Postgres is
    /// running.
    public let thread: ProbeThread<ConnectionProbeResult>

    /// - Parameter tell: Called on the probe's thread whenever a probe fails for lack of a resource.
    public init(instance: PostgresInstance, tell: @escaping @Sendable (Shortage) -> Void = { _ in })
        throws(SystemError)
    {
        (self.instance, self.tell) = (instance, tell)
        thread = try ProbeThread(every: Self.interval, ConnectionProbeResult())
    }

    /// Starts the probe's thread. Call this method only once.
    public func start() throws(SystemError) {
        try thread.start(name: "pg-knock") { [self] isWanted, before in
            isWanted ? probe(before) : ConnectionProbeResult(passedAt: before.passedAt)
        }
    }

    private func probe(_ before: ConnectionProbeResult) -> ConnectionProbeResult {
        let began = BootClock.now()
        var found = before
        found.postmasterRuns = nil
        let fault: String?
        var damage: String?
        do throws(PostgresError) {
            var parameters = instance.clientParameters
            parameters["options"]? += SessionOptions.text(SessionOptions.unlogged)
            let session = try instance.openSession(with: parameters, until: .after(Self.untilItEnds))
            let isPlain = before.plainTurns > 0 && before.lastFault == nil && !session.isInForeignDatabase
            found.plainTurns = isPlain ? before.plainTurns - 1 : Self.queryTurns - 1
            fault = isPlain ? nil : try examine(session, counting: &found.sessions)
        } catch {
            if let resource = error.shortage {
                tell(shortage(of: resource, error))
                fault = nil
            } else if error.state == nil, Files.exists(socket) {
                // Postgres has not answered, because its queue of connections is full or it has closed the
                // connection. That is a hang unless the postmaster keeps running, as it does when it is
                // merely overloaded. After a hang, `passedAt` keeps its old value.
                found.postmasterRuns = Postmaster.find(instance)?.runs
                guard began.elapsed < Self.interval, let runs = found.postmasterRuns,
                    runs > before.postmasterRuns ?? .max
                else { return found }
                fault = "Postgres is running, but turns new connections away (\(error.firstSentence))"
            } else {
                fault = advice(on: error)
            }
            if error.isDamage { damage = error.message }
        }
        found.passedAt = began
        found.advice = before.lastFault == nil ? nil : fault
        found.damage = before.lastFault == nil ? nil : damage
        found.lastFault = fault
        return found
    }

    private func shortage(of resource: Shortage.Resource, _ error: PostgresError) -> Shortage {
        guard error.state != nil else {
            let limit = ResourceLimits(of: nil).describe(resource)
            return Shortage(resource, "the agent can't connect to Postgres: \(error.firstSentence)\(limit)")
        }
        let limit = Postmaster.find(instance).map { ResourceLimits(of: $0.entry.pid).describe(resource) }
        return Shortage(resource, "Postgres refuses new sessions: \(error.firstSentence)\(limit ?? "")")
    }

    /// Counts the sessions, checks the connection slots and the configuration files, and refreshes the cache
    /// of database names.
    ///
    /// - Returns: A message that tells the operator what to repair, or nil if there is no problem.
    private func examine(_ session: Connection, counting sessions: inout Int?) throws(PostgresError)
        -> String?
    {
        let slots = try session.query(Self.slots, until: .after(Self.untilItEnds))
        sessions = slots.value.flatMap { Int($0) }
        let unread = try session.query(SettingsMonitor.unread, until: .after(Self.untilItEnds))
        return slots.first.flatMap(Self.exhaustion) ?? unread.value ?? rememberDatabases(session)
    }

    /// Updates the files in which the agent caches the names of databases and superusers. Returns an error
    /// message, or nil on success.
    private func rememberDatabases(_ session: Connection) -> String? {
        do {
            try AgentDatabase(instance: instance).remember(by: session, until: .after(Self.untilItEnds))
            return nil
        } catch {
            return "the agent can't update its file of database names (\(error))"
        }
    }

    private var socket: String { "\(instance.socketDirectory)/.s.PGSQL.\(instance.port)" }

    /// The query for the number of client sessions, and the number of connection slots that are available to
    /// ordinary users.
    static let slots = """
        select count(*), current_setting('max_connections')::int
               - current_setting('superuser_reserved_connections')::int
               - coalesce(current_setting('reserved_connections', true)::int, 0)
        from pg_stat_get_activity(null) where backend_type = 'client backend'
        """

    static func exhaustion(_ row: [String?]) -> String? {
        guard row.count == 2, let used = row[0].flatMap({ Int($0) }), let most = row[1].flatMap({ Int($0) }),
            used >= most
        else { return nil }
        return
            "all \(most) connection slots for users are taken: close some sessions, use a connection "
            + "pooler, or raise "
            + "max_connections"
    }

    /// Returns advice for the operator after a failed probe. Returns nil for errors that go away by
    /// themselves, such as those of a server that is starting or stopping.
    func advice(on error: PostgresError) -> String? {
        guard let state = error.state else {
            return "the socket \(socket) is gone, so local connections fail: restart Postgres"
        }
        if state == .cannotConnectNow || state.category == "57" { return nil }
        if state == .tooManyConnections {
            return
                "all connection slots are taken, including those reserved for superusers: close some "
                + "sessions, or raise "
                + "max_connections"
        }
        if state.isAuthorization {
            return
                "Postgres refuses the agent's own role (\(state): \(error.message)). Check that the role "
                + "exists and may log in. Also check that nobody changed "
                + "\(AccessFileGenerator.hbaFile(instance)) or \(AccessFileGenerator.identFile(instance))"
        }
        return "Postgres refuses the agent's sessions (\(state)): \(error.message)"
    }
}

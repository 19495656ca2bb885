public import Platform

/// Opens a new session over the unix socket now and then, as the agent's own role, for which connections are
/// reserved. A hung postmaster fails this probe even while existing sessions go on.
public final class ConnectionProbe: Sendable {
    /// The time between the starts of two probes.
    public static let interval = Duration.seconds(3)
    /// A probe is waited for as long as it takes; the server's own time for logging in ends it.
    private static let untilItEnds = Duration.seconds(10 * 365 * 86400)
    /// Queries in a new backend cost more than the login. While all is well, one probe in so many asks.
    private static let queryTurns = 4

    public struct Finding: Hashable, Sendable {
        /// When the newest probe that was answered, let in or refused, had begun.
        public var passedAt: Instant?
        /// What the operator should repair. It is nil until two probes in a row have failed, because Postgres
        /// may just be stopping.
        public var advice: String?
        /// Postgres's message about a missing or corrupt file, likewise only after two probes.
        public var damage: String?
        public var sessions: Int?
        fileprivate var lastFault: String?
        /// How many probes only log in before the next one that queries.
        fileprivate var plainTurns = 0
    }

    private let instance: PostgresInstance
    /// Wanted while a Postgres runs.
    public let thread: ProbeThread<Finding>

    public init(instance: PostgresInstance) throws(SystemError) {
        self.instance = instance
        thread = try ProbeThread(every: Self.interval, Finding())
    }

    /// Starts the thread; called once.
    public func start() throws(SystemError) {
        try thread.start(name: "pg-knock") { [self] isWanted, before in
            isWanted ? probe(before) : Finding(passedAt: before.passedAt)
        }
    }

    private func probe(_ before: Finding) -> Finding {
        let began = BootClock.now()
        var found = before
        let fault: String?
        var damage: String?
        do throws(PostgresError) {
            var parameters = instance.clientParameters
            parameters["options"]? += SessionOptions.text(SessionOptions.unlogged)
            let session = try instance.openSession(with: parameters, until: .after(Self.untilItEnds))
            let isPlain = before.plainTurns > 0 && before.lastFault == nil && !session.isBorrowed
            found.plainTurns = isPlain ? before.plainTurns - 1 : Self.queryTurns - 1
            fault = isPlain ? nil : try examine(session, counting: &found.sessions)
        } catch {
            // Nothing answered. If the socket exists, its queue is full because the postmaster accepts no
            // connections.
            if error.state == nil, Files.exists(socket) { return found }
            fault = advice(on: error)
            if error.isDamage { damage = error.message }
        }
        found.passedAt = began
        found.advice = before.lastFault == nil ? nil : fault
        found.damage = before.lastFault == nil ? nil : damage
        found.lastFault = fault
        return found
    }

    /// - Returns: what the operator should repair; nil when nothing.
    private func examine(_ session: Connection, counting sessions: inout Int?) throws(PostgresError)
        -> String?
    {
        let slots = try session.query(Self.slots, until: .after(Self.untilItEnds))
        sessions = slots.value.flatMap { Int($0) }
        let unread = try session.query(SettingsWatch.unread, until: .after(Self.untilItEnds))
        return slots.first.flatMap(Self.exhaustion) ?? unread.value ?? rememberDatabases(session)
    }

    /// - Returns: why it failed; nil when it did not.
    private func rememberDatabases(_ session: Connection) -> String? {
        do {
            try AgentDatabase(instance: instance).remember(by: session, until: .after(Self.untilItEnds))
            return nil
        } catch {
            return "the agent can't update its file of database names (\(error))"
        }
    }

    private var socket: String { "\(instance.socketDirectory)/.s.PGSQL.\(instance.port)" }

    /// How many sessions ordinary users have, and may have.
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

    /// Advice for a Postgres that answers with an error; nil for errors that pass by themselves.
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
                + "\(AccessRules.hbaFile(instance)) or \(AccessRules.identFile(instance))"
        }
        return "Postgres refuses the agent's sessions (\(state)): \(error.message)"
    }
}

internal import Platform

/// Finds the sessions that a cancel request may have affected, when the proxy could not read the request's
/// target because the request was encrypted (docs/internals/cancels.md).
///
/// If a cancel interrupts a commit's wait for the synchronous standbys, Postgres still reports success, and a
/// failover could lose that commit. The audit therefore takes a snapshot of the backends before the cancel,
/// called a *mark*, and compares it with their state after the cancel signal. It reports the sessions that
/// have finished a writing transaction, and those that still run the statement that may have received the
/// signal.
public final class CancelAudit {
    /// The sessions that a cancel may have affected. Each is identified by its client's TCP port, as Postgres
    /// sees it. If clients on two machines use the same port number, both count as affected.
    public struct AffectedSessions: Equatable, Sendable {
        /// The clients that may already have committed. The proxy may pass their replies on once all WAL
        /// written so far has been replicated.
        public var committed: Set<UInt16> = []
        /// The clients whose statement is still running, and may yet commit while the cancel is pending.
        public var running: Set<UInt16> = []
    }

    /// The state of one client backend, as shown by `pg_stat_activity`.
    struct Backend: Equatable, Sendable {
        var host: String
        var port: UInt16
        var xid: UInt32?
        var isIdle: Bool
        /// Whether the backend has written nothing and is waiting for a lock, for its client or in
        /// `pg_sleep`. Such a backend handles a cancel as soon as it wakes up, before it can commit.
        var isAsleep = false
        var queryStart: String?
        var stateChange: String?
    }

    /// A snapshot of the primary's transactions and backends, taken before the cancel is delivered.
    struct BackendSnapshot: Sendable {
        var nextXID: String
        /// The IDs of the prepared transactions, separated by commas; nil if `max_prepared_transactions` is
        /// 0.
        var prepared: String?
        var backends: [String: Backend]
    }

    /// How long a mark is kept. This is longer than any proxy needs between requesting the mark and asking
    /// for the affected sessions.
    private static let markLife = Duration.seconds(30)
    /// How long the audit waits after the cancel signal before it compares the backends. A statement that
    /// finishes within this time counts as affected only if it may have committed.
    private static let grace = Duration.milliseconds(5)

    private let finder: ClientFinder
    private var marks: [UInt64: BackendSnapshot] = [:]
    /// The callers of `findWaitingCommit` that arrived while a query was running, and that share the next
    /// query. The value is nil while no such query is running.
    private var nextLook: [(Bool) -> Void]?

    /// The callers of `mark` that arrived while a mark was being read, and that share the next mark. The
    /// value is nil while no mark is being read.
    private var nextMark: [(UInt64, Set<String>) -> Void]?

    public init(finder: ClientFinder) { self.finder = finder }

    /// Finds out whether any commit is waiting for a synchronous standby. All callers that arrive while a
    /// query is running share the next query.
    ///
    /// - Parameter found: Called on the event loop with the answer. It is never called if Postgres does not
    ///   answer in time.
    public func findWaitingCommit(_ found: @escaping (Bool) -> Void) {
        if nextLook == nil { look(for: [found]) } else { nextLook?.append(found) }
    }

    private func look(for askers: [(Bool) -> Void]) {
        nextLook = askers.isEmpty ? nil : []
        if askers.isEmpty { return }
        finder.run({ line throws(PostgresError) in try line.query(Self.waitingCommit).value == "t" }) {
            [self] isWaiting in
            if let isWaiting { for found in askers { found(isWaiting) } }
            look(for: nextLook ?? [])
        }
    }

    /// Takes a snapshot of all sessions, for a later call of `findTouched`. All callers that arrive while a
    /// snapshot is being read share the next snapshot.
    ///
    /// - Parameter done: Called with the snapshot's ID and the addresses of all client hosts. It is never
    ///   called if Postgres does not answer in time.
    public func mark(_ done: @escaping (UInt64, _ hosts: Set<String>) -> Void) {
        if nextMark == nil { mark(for: [done]) } else { nextMark?.append(done) }
    }

    private func mark(for askers: [(UInt64, Set<String>) -> Void]) {
        nextMark = askers.isEmpty ? nil : []
        if askers.isEmpty { return }
        finder.run(Self.readMark) { [self] mark in
            defer { self.mark(for: nextMark ?? []) }
            guard let mark else { return }
            let id = UInt64.random(in: 0...UInt64.max)
            marks[id] = mark
            finder.loop.after(Self.markLife) { [weak self] in self?.marks[id] = nil }
            let hosts = Set(mark.backends.values.map(\.host))
            for done in askers { done(id, hosts) }
        }
    }

    /// Finds the sessions that a cancel may have affected since the mark with the given `id`. Call this
    /// method after Postgres has sent the cancel signal to the backend.
    ///
    /// - Parameter done: Called with the affected sessions, or with nil if the mark is unknown or has
    ///   expired. It is never called if Postgres does not answer.
    public func findTouched(since id: UInt64, _ done: @escaping (AffectedSessions?) -> Void) {
        guard let mark = marks[id] else { return done(nil) }
        finder.run(Self.readBackends) { [self] first in
            guard let first else { return }
            finder.loop.after(Self.grace) { [self] in
                finder.run({ line throws(PostgresError) in try Self.compare(mark, first, line) }) {
                    if let finding = $0 { done(finding) }
                }
            }
        }
    }

    // MARK: Queries that run on the worker thread

    private static let waitingCommit = """
        select exists (select from pg_stat_get_activity(null) where wait_event = 'SyncRep')
        """
    private static let backends = """
        select pid, host(client_addr), client_port, backend_xid, state like 'idle%',
               backend_xid is null and (wait_event in ('PgSleep', 'ClientRead') or wait_event_type = 'Lock'),
               query_start, state_change
        from pg_stat_get_activity(null)
        where client_addr is not null and datid is not null and leader_pid is null
        """
    /// An SQL expression for the next transaction ID. It uses `age`, which measures the distance to the next
    /// transaction ID without assigning an ID.
    private static let nextXID = """
        (select x::text::bigint + age(x::xid) from pg_snapshot_xmax(pg_current_snapshot()) x)
        """
    private static let prepared = """
        (select coalesce(string_agg(transaction::text, ',' order by transaction::text), '')
         from pg_prepared_xacts having current_setting('max_prepared_transactions') <> '0')
        """
    private static let committedSince = """
        select x % 4294967296 from generate_series($1::bigint, \(nextXID) - 1) x
        where pg_xact_status(x::text::xid8) = 'committed' limit 10000
        """

    /// Reads a snapshot of the primary. The next transaction ID is read before the backends, so that no
    /// transaction is missed: a transaction with a lower ID has either finished, or appears in the list of
    /// backends.
    @Sendable static func readMark(_ line: ClientFinder.LookupSession) throws(PostgresError)
        -> BackendSnapshot
    {
        let row = try line.query("select \(nextXID), \(prepared)").first ?? [nil, nil]
        return BackendSnapshot(nextXID: row[0] ?? "", prepared: row[1], backends: try readBackends(line))
    }

    @Sendable static func readBackends(_ line: ClientFinder.LookupSession) throws(PostgresError) -> [String:
        Backend]
    {
        var found: [String: Backend] = [:]
        for row in try line.query(backends).cells {
            guard let pid = row[0], let host = row[1], let port = row[2].flatMap({ UInt16($0) }) else {
                continue
            }
            found[pid] = Backend(
                host: host, port: port, xid: row[3].flatMap { UInt32($0) }, isIdle: row[4] == "t",
                isAsleep: row[5] == "t", queryStart: row[6], stateChange: row[7])
        }
        return found
    }

    /// Compares the current backends with `mark`, and returns the sessions that the cancel may have affected.
    ///
    /// The backends are read before the committed transaction IDs, so that no commit is missed: a committed
    /// transaction that has left the list of backends is among those IDs by then.
    ///
    /// - Parameter first: The backends as they were just after the cancel signal.
    static func compare(
        _ mark: BackendSnapshot, _ first: [String: Backend], _ line: ClientFinder.LookupSession
    ) throws(PostgresError) -> AffectedSessions {
        let now = try readBackends(line)
        let open = Set(now.values.compactMap(\.xid))
        let committed = try line.query(committedSince, [mark.nextXID]).cells.map {
            $0[0].flatMap { UInt32($0) }
        }
        let writers = mark.backends.filter { $1.xid != nil && now[$0]?.xid != $1.xid }
        // Postgres does not record which session ran a transaction that began and committed after the mark,
        // nor which session finished a prepared transaction. In either case, every session that ran anything
        // counts as a possible writer.
        var hasUnknownWriter = committed.contains { !($0.map(open.contains) ?? false) }
        if let before = mark.prepared, !hasUnknownWriter {
            let after = try line.query("select \(prepared)").value
            hasUnknownWriter = !writers.isEmpty || after != before
        }
        var finding = AffectedSessions()
        for (pid, before) in mark.backends {
            let hasRun = !before.isIdle || now[pid] != before
            if writers[pid] != nil || hasUnknownWriter && hasRun { finding.committed.insert(before.port) }
            // A statement that began after the signal is safe, because the backend checks for a cancel before
            // it runs the statement.
            guard let backend = now[pid], let earlier = first[pid], !earlier.isIdle else { continue }
            if !backend.isIdle, !backend.isAsleep, backend.queryStart == earlier.queryStart {
                finding.running.insert(before.port)
            }
        }
        return finding
    }
}

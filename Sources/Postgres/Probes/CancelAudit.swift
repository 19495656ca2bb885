internal import Platform

/// Finds out which sessions a cancel may have touched, when the proxy could not read which process it named.
///
/// Only a commit is at risk. So the audit compares the backends before the cancel with those after its
/// signal: which have ended a transaction that wrote, and which still run the statement that may have got the
/// signal.
public final class CancelAudit {
    /// Clients by their TCP ports as Postgres sees them. Two machines may use the same port; then both count.
    public struct Finding: Equatable, Sendable {
        /// These clients may have committed already. Their replies are safe once all present WAL is
        /// replicated.
        public var committed: Set<UInt16> = []
        /// These clients may still commit with the cancel pending.
        public var running: Set<UInt16> = []
    }

    struct Backend: Equatable, Sendable {
        var host: String
        var port: UInt16
        var xid: UInt32?
        var isIdle: Bool
        /// The backend has written nothing, and checks for a cancel as soon as it wakes up.
        var isAsleep = false
        var queryStart: String?
        var stateChange: String?
    }

    /// The primary before the cancel.
    struct Mark: Sendable {
        var nextXID: String
        /// The prepared transactions as text; nil when the server allows none.
        var prepared: String?
        var backends: [String: Backend]
    }

    /// This is longer than any proxy takes from the mark to its question.
    private static let markLife = Duration.seconds(30)
    /// A statement that ends within this time after the signal is judged by what it did.
    private static let grace = Duration.milliseconds(5)

    private let finder: ClientFinder
    private var marks: [UInt64: Mark] = [:]
    /// The callers that wait for the next query of waiting commits; nil while no query is under way.
    private var nextLook: [(Bool) -> Void]?

    /// Likewise for the next mark.
    private var nextMark: [(UInt64, Set<String>) -> Void]?

    public init(finder: ClientFinder) { self.finder = finder }

    /// Whether a commit waits for a standby. One query serves all who ask while another one runs.
    ///
    /// - Parameter found: called on the loop; never when Postgres does not answer in time.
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

    /// Notes the state of all sessions. One mark serves all who ask while another one is read.
    ///
    /// - Parameter done: gets the mark's name and the hosts that clients come from; never called when
    ///   Postgres does not answer in time.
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

    /// Called after the cancel's signal was sent.
    ///
    /// - Parameter done: gets nil when the mark is not known; never called when Postgres does not answer.
    public func findTouched(since id: UInt64, _ done: @escaping (Finding?) -> Void) {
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

    // MARK: On the worker's thread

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
    /// `age` counts up to the next transaction ID, and assigns none.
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

    /// The next ID is read first: a transaction with a lower one is over, or shows up with its backend.
    @Sendable static func readMark(_ line: ClientFinder.Line) throws(PostgresError) -> Mark {
        let row = try line.query("select \(nextXID), \(prepared)").first ?? [nil, nil]
        return Mark(nextXID: row[0] ?? "", prepared: row[1], backends: try readBackends(line))
    }

    @Sendable static func readBackends(_ line: ClientFinder.Line) throws(PostgresError) -> [String: Backend] {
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

    /// The backends are read first: a commit that they no longer show is among the committed IDs by then.
    ///
    /// - Parameter first: the backends just after the signal.
    static func compare(
        _ mark: Mark, _ first: [String: Backend], _ line: ClientFinder.Line
    ) throws(PostgresError) -> Finding {
        let now = try readBackends(line)
        let open = Set(now.values.compactMap(\.xid))
        let committed = try line.query(committedSince, [mark.nextXID]).cells.map {
            $0[0].flatMap { UInt32($0) }
        }
        let writers = mark.backends.filter { $1.xid != nil && now[$0]?.xid != $1.xid }
        // Postgres does not record who began and committed a transaction, or who finished a prepared one.
        var hasUnknownWriter = committed.contains { !($0.map(open.contains) ?? false) }
        if let before = mark.prepared, !hasUnknownWriter {
            let after = try line.query("select \(prepared)").value
            hasUnknownWriter = !writers.isEmpty || after != before
        }
        var finding = Finding()
        for (pid, before) in mark.backends {
            let hasRun = !before.isIdle || now[pid] != before
            if writers[pid] != nil || hasUnknownWriter && hasRun { finding.committed.insert(before.port) }
            // A statement that began after the signal checks for a cancel before it does anything.
            guard let backend = now[pid], let earlier = first[pid], !earlier.isIdle else { continue }
            if !backend.isIdle, !backend.isAsleep, backend.queryStart == earlier.queryStart {
                finding.running.insert(before.port)
            }
        }
        return finding
    }
}

internal import Platform
internal import Synchronization

/// Keeps new clients from taking the Postgres connection slots of sessions that the proxy is moving to
/// another primary (docs/internals/sessions.md: Connection slots). A session is *absent* while it has left
/// one server and not yet reached the next. All workers share one instance.
public final class ConnectionSlots: Sendable {
    /// The subject of one connection limit: the whole server, a role or a database. It is identified by a
    /// hash of the name.
    public struct ConnectionLimitScope: Hashable, Sendable {
        let value: UInt32

        init(value: UInt32) { self.value = value }

        public init(role: [UInt8]? = nil, database: [UInt8]? = nil) {
            var hash = Fingerprint()
            for byte in (role ?? []).prefix(63) + [0] + (database ?? []).prefix(63) { hash.add(byte) }
            value = hash.short
        }

        /// A fake cancel key that stands for this scope, and that no server process can have. Proxies look
        /// the key up at each other, and a proxy reports it as found while it has absent sessions in the
        /// scope.
        var key: [UInt8] { [0, 0, 0, 0] + value.bigEndianBytes }

        init?(key: [UInt8]) {
            guard key.count == 8, key.starts(with: [0, 0, 0, 0]) else { return nil }
            value = UInt32(bigEndianBytes: key[4...])
        }
    }

    /// A token that counts one session as absent in its scopes until the token is deallocated.
    final class SlotReservation {
        let scopes: [ConnectionLimitScope]
        private let slots: ConnectionSlots

        init(from scopes: [ConnectionLimitScope], in slots: ConnectionSlots) {
            (self.scopes, self.slots) = (scopes, slots)
            slots.state.withLock { for scope in scopes { $0.absent[scope, default: 0] += 1 } }
        }

        deinit {
            slots.state.withLock { state in
                for scope in scopes {
                    state.absent[scope] = state.absent[scope].flatMap { $0 > 1 ? $0 - 1 : nil }
                }
            }
        }
    }

    /// A token that assigns one of this proxy's spare connection slots to a new client until the token is
    /// deallocated.
    final class SpareSlotGrant {
        fileprivate let scopes: [ConnectionLimitScope]
        fileprivate let round: Int
        private let slots: ConnectionSlots

        fileprivate init(of scopes: [ConnectionLimitScope], in round: Int, from slots: ConnectionSlots) {
            (self.scopes, self.round, self.slots) = (scopes, round, slots)
        }

        deinit {
            slots.state.withLock { state in
                for scope in scopes where state.round == round { state.spare[scope]? += 1 }
            }
        }
    }

    private struct State {
        var round = 0
        /// For each scope, what remains of this proxy's share of the connection slots that were free before
        /// the move.
        var spare: [ConnectionLimitScope: Int] = [:]
        var absent: [ConnectionLimitScope: Int] = [:]
        /// For each scope, the last time during this move at which a new client was waiting for the scope's
        /// absent sessions to reconnect.
        var wanted: [ConnectionLimitScope: Instant] = [:]
    }

    private let state = Mutex(State())

    static func scopes(of startup: [UInt8]) -> [ConnectionLimitScope] {
        let role = StartupPacket.value(of: "user", in: startup) ?? []
        let database = StartupPacket.value(of: "database", in: startup).flatMap { $0.isEmpty ? nil : $0 }
        return [
            ConnectionLimitScope(role: role), ConnectionLimitScope(database: database ?? role),
            ConnectionLimitScope(),
        ]
    }

    /// Sets this proxy's share of the free connection slots for a new move. Sessions that are still absent
    /// from the previous move are subtracted, because Postgres counted their slots as free.
    func share(_ free: [ConnectionLimitScope: Int]) {
        state.withLock { state in
            (state.round, state.spare, state.wanted) = (state.round + 1, free, [:])
            for (scope, count) in state.absent { state.spare[scope]? -= count }
        }
    }

    var isRationing: Bool { state.withLock { !$0.spare.isEmpty } }

    /// Takes one spare connection slot in each of `scopes`.
    ///
    /// - Returns: The token for the slot, or else the first scope that has no spare slot.
    func lend(in scopes: [ConnectionLimitScope]) -> (loan: SpareSlotGrant?, full: ConnectionLimitScope?) {
        let (round, full) = state.withLock { state -> (Int, ConnectionLimitScope?) in
            let full = scopes.first { state.spare[$0] ?? 1 < 1 }
            if full == nil { for scope in scopes { state.spare[scope]? -= 1 } }
            return (state.round, full)
        }
        return (full == nil ? SpareSlotGrant(of: scopes, in: round, from: self) : nil, full)
    }

    /// Stops rationing the slots of `scope`, so that only Postgres' own limit applies again. This is called
    /// when no proxy has absent sessions in the scope, and no move is about to create any.
    func release(_ scope: ConnectionLimitScope) { state.withLock { $0.spare[scope] = nil } }

    /// Returns whether this proxy has absent sessions in `scope`. Also records that a new client is waiting
    /// for those sessions, so that they reconnect first.
    func awaitAbsent(of scope: ConnectionLimitScope) -> Bool {
        state.withLock { state in
            if state.absent[scope] != nil || state.spare[scope] != nil {
                state.wanted[scope] = BootClock.now()
            }
            return state.absent[scope] != nil
        }
    }

    /// Whether new clients may be competing for the slots of one of `scopes`, so that a session that
    /// disconnected now might lose its slot.
    func isContested(_ scopes: [ConnectionLimitScope]) -> Bool {
        state.withLock { state in scopes.contains { state.wanted[$0] != nil || state.spare[$0] ?? 1 < 1 } }
    }

    var wanted: [ConnectionLimitScope] {
        state.withLock { $0.wanted.filter { $0.value.elapsed < ProxyLimits.answer }.map(\.key) }
    }
}

/// The queue of one worker's new clients that must wait until the absent sessions have taken their connection
/// slots again.
final class NewClientQueue {
    private unowned let worker: RelayWorker
    private var waiting: [ConnectionSlots.ConnectionLimitScope: (sessions: [UInt64], poll: ProxyPoll)] = [:]

    init(worker: RelayWorker) { self.worker = worker }

    /// Returns whether the new client `session` may connect to the primary now. If not, the session is
    /// queued, and its connection is retried when the wait ends.
    func admit(_ session: Session, with startup: [UInt8]) -> Bool {
        let slots = worker.cancelHandler.slots
        guard session.slot == nil, slots.isRationing else { return true }
        let scopes = ConnectionSlots.scopes(of: startup).filter { !session.clearedScopes.contains($0) }
        let (loan, full) = slots.lend(in: scopes)
        session.slot = loan
        guard let full else { return true }
        if waiting[full] == nil {
            let poll = ProxyPoll(
                for: full.key, on: worker, every: ProxyLimits.slowKeeperStep, within: ProxyLimits.shortestMove
            ) { [unowned self] in letIn(full, isClear: $0) }
            waiting[full] = ([], poll)
        }
        if waiting[full]?.sessions.last != session.id { waiting[full]?.sessions.append(session.id) }
        return false
    }

    private func letIn(_ scope: ConnectionSlots.ConnectionLimitScope, isClear: Bool) {
        if isClear, worker.keeper.isBetweenMoves { worker.cancelHandler.slots.release(scope) }
        for id in waiting.removeValue(forKey: scope)?.sessions ?? [] {
            guard let session = worker.sessions[id], !session.clearedScopes.contains(scope) else { continue }
            session.clearedScopes.append(scope)
            if session.followed == nil { session.tryConnect() }
        }
    }
}

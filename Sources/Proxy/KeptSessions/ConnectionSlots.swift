internal import Platform
internal import Synchronization

/// Keeps new clients out of the connection slots of sessions that are between two servers
/// (docs/internals/sessions.md: Connection slots). All workers share it.
public final class ConnectionSlots: Sendable {
    /// What one limit on connections applies to: the server, a role or a database.
    public struct Scope: Hashable, Sendable {
        let value: UInt32

        init(value: UInt32) { self.value = value }

        public init(role: [UInt8]? = nil, database: [UInt8]? = nil) {
            var hash = Fingerprint()
            for byte in (role ?? []).prefix(63) + [0] + (database ?? []).prefix(63) { hash.add(byte) }
            value = hash.short
        }

        /// No server process has such a cancel key. A proxy finds it while the scope has absent sessions.
        var key: [UInt8] { [0, 0, 0, 0] + value.bigEndianBytes }

        init?(key: [UInt8]) {
            guard key.count == 8, key.starts(with: [0, 0, 0, 0]) else { return nil }
            value = UInt32(bigEndianBytes: key[4...])
        }
    }

    /// A session is absent for as long as this lives.
    final class Absence {
        let scopes: [Scope]
        private let slots: ConnectionSlots

        init(from scopes: [Scope], in slots: ConnectionSlots) {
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

    /// A new client has one of this proxy's spare slots for as long as this lives.
    final class Loan {
        fileprivate let scopes: [Scope]
        fileprivate let round: Int
        private let slots: ConnectionSlots

        fileprivate init(of scopes: [Scope], in round: Int, from slots: ConnectionSlots) {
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
        /// This proxy's share of the slots that were free before the move.
        var spare: [Scope: Int] = [:]
        var absent: [Scope: Int] = [:]
        /// When a new client last asked for the absent sessions of a scope, in this move.
        var wanted: [Scope: Instant] = [:]
    }

    private let state = Mutex(State())

    static func scopes(of startup: [UInt8]) -> [Scope] {
        let role = StartupPacket.value(of: "user", in: startup) ?? []
        let database = StartupPacket.value(of: "database", in: startup).flatMap { $0.isEmpty ? nil : $0 }
        return [Scope(role: role), Scope(database: database ?? role), Scope()]
    }

    /// Postgres has not counted the sessions that are still absent from the move before.
    func share(_ free: [Scope: Int]) {
        state.withLock { state in
            (state.round, state.spare, state.wanted) = (state.round + 1, free, [:])
            for (scope, count) in state.absent { state.spare[scope]? -= count }
        }
    }

    var isRationing: Bool { state.withLock { !$0.spare.isEmpty } }

    /// - Returns: the slot, or else the scope that has none to spare.
    func lend(in scopes: [Scope]) -> (loan: Loan?, full: Scope?) {
        let (round, full) = state.withLock { state -> (Int, Scope?) in
            let full = scopes.first { state.spare[$0] ?? 1 < 1 }
            if full == nil { for scope in scopes { state.spare[scope]? -= 1 } }
            return (state.round, full)
        }
        return (full == nil ? Loan(of: scopes, in: round, from: self) : nil, full)
    }

    /// No proxy has absent sessions of the scope, and none will, so Postgres decides alone again.
    func release(_ scope: Scope) { state.withLock { $0.spare[scope] = nil } }

    /// Whether sessions of the scope are absent. They are then brought back first.
    func awaitAbsent(of scope: Scope) -> Bool {
        state.withLock { state in
            if state.absent[scope] != nil || state.spare[scope] != nil {
                state.wanted[scope] = BootClock.now()
            }
            return state.absent[scope] != nil
        }
    }

    /// Whether a new client might get a slot that is given up now.
    func isContested(_ scopes: [Scope]) -> Bool {
        state.withLock { state in scopes.contains { state.wanted[$0] != nil || state.spare[$0] ?? 1 < 1 } }
    }

    var wanted: [Scope] { state.withLock { $0.wanted.filter { $0.value.elapsed < Limit.answer }.map(\.key) } }
}

/// The new clients of one worker that wait until absent sessions have taken their slots again.
final class Newcomers {
    private unowned let worker: Worker
    private var waiting: [ConnectionSlots.Scope: (sessions: [UInt64], poll: ProxyPoll)] = [:]

    init(worker: Worker) { self.worker = worker }

    /// - Returns: false when the session must wait. It is then taken up again.
    func admit(_ session: Session, with startup: [UInt8]) -> Bool {
        let slots = worker.cancelHandler.slots
        guard session.slot == nil, slots.isRationing else { return true }
        let scopes = ConnectionSlots.scopes(of: startup).filter { !session.clearedScopes.contains($0) }
        let (loan, full) = slots.lend(in: scopes)
        session.slot = loan
        guard let full else { return true }
        if waiting[full] == nil {
            let poll = ProxyPoll(
                for: full.key, on: worker, every: Limit.slowKeeperStep, within: Limit.shortestMove
            ) { [unowned self] in letIn(full, isClear: $0) }
            waiting[full] = ([], poll)
        }
        if waiting[full]?.sessions.last != session.id { waiting[full]?.sessions.append(session.id) }
        return false
    }

    private func letIn(_ scope: ConnectionSlots.Scope, isClear: Bool) {
        if isClear, worker.keeper.isBetweenMoves { worker.cancelHandler.slots.release(scope) }
        for id in waiting.removeValue(forKey: scope)?.sessions ?? [] {
            guard let session = worker.sessions[id], !session.clearedScopes.contains(scope) else { continue }
            session.clearedScopes.append(scope)
            if session.followed == nil { session.tryConnect() }
        }
    }
}

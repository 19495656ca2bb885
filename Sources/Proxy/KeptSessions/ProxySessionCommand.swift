internal import Platform

/// The reason why the proxy terminates a session at a planned change of the primary, instead of moving it to
/// the new primary. Other programs rely on the raw values.
public enum SessionObstacle: String, Error, CaseIterable, Sendable {
    case passedThrough = "passed_through"
    case login
    case replication
    case optedOut = "opted_out"
    case transaction
    case temporaryObjects = "temporary_objects"
    case heldCursor = "held_cursor"
    case advisoryLock = "advisory_lock"
    case computedSetting = "computed_setting"
    case tooLarge = "too_large"
    case unreadable
    case passwordChanged = "password_changed"
    case loginRefused = "login_refused"
    case tlsFailed = "tls_failed"
    case setting
    case statement
    case notifications
    case history
    case timeout
    case hiddenState = "hidden_state"
    case cancelled
    case rotated

    /// A description for users, worded to follow "the session can't move:".
    public var reason: String {
        switch self {
        case .passedThrough: "the proxy only relays this session and does not track its state"
        case .login: "the proxy can't log in again on the client's behalf"
        case .replication: "it is a replication connection"
        case .optedOut: "it has set \(SessionImage.optOut) to off"
        case .transaction: "its transaction runs longer than drain_timeout"
        case .temporaryObjects: "it has temporary objects"
        case .heldCursor: "it has a cursor WITH HOLD"
        case .advisoryLock: "it holds an advisory lock"
        case .computedSetting:
            "it may have set a parameter whose name is computed at run time, as in set_config($1, ...), "
                + "which the proxy can't track"
        case .tooLarge:
            "it has more settings, prepared statements or other session state than the proxy can copy"
        case .unreadable: "the proxy can't read the session's state"
        case .passwordChanged: "its role's password was changed"
        case .loginRefused: "the new primary refuses its login"
        case .tlsFailed: "the proxy's TLS 1.3 handshake with the new primary failed"
        case .setting: "the proxy can't give it the same parameter settings on the new primary"
        case .statement: "one of its prepared statements can't be restored unchanged"
        case .notifications: "it may have missed a notification"
        case .history: "the new primary may be missing some of this session's commits"
        case .timeout: "no primary accepted the session within proxy_hold_time"
        case .hiddenState:
            "it may have set a random seed, loaded a library, or have other state that the proxy can't copy"
        case .cancelled: "its client has cancelled a statement"
        case .rotated: "it began before the cluster secret and the operator's password were rotated"
        }
    }

    /// Formats `counts` for users, for example "2 sessions, each because it has temporary objects; 1 session,
    /// because …".
    public static func listed(_ counts: [SessionObstacle: some BinaryInteger]) -> String {
        allCases.compactMap { obstacle -> String? in
            guard let count = counts[obstacle] else { return nil }
            let subject: String = count == 1 ? "1 session," : "\(count) sessions, each"
            return "\(subject) because \(obstacle.reason)"
        }
        .joined(separator: "; ")
    }
}

extension FatalClientError {
    static func cut(by obstacle: SessionObstacle) -> FatalClientError {
        FatalClientError(
            kind: nil, state: cut.state,
            message: "\(cut.message), and the proxy can't move this session to the new primary: "
                + "\(obstacle.reason)",
            hint: cut.hint)
    }
}

/// A command from the primary's agent to every proxy, which drives one step of moving the client sessions to
/// the next primary. Each proxy answers with a `SessionTally`.
///
/// A *kept* session is one that the proxy can move. A *listener* is a session that has run `LISTEN`.
public struct ProxySessionCommand: Equatable, Sendable {
    public enum Step: Equatable, Sendable {
        /// The proxy reads the state of each session while the clients keep working.
        case survey
        /// The proxy reads the sessions' state as in `survey`, and also closes the server connections of idle
        /// sessions. The agent may repeat this step until no idle session is left.
        case park
        /// The proxy pauses each session before its next transaction.
        case hold
        /// The proxy lets the paused sessions continue until the next `hold`, because an open transaction may
        /// be waiting for one of them.
        case excuse
        /// The wait for open transactions is over. `groups` is the number of workers, across all proxies,
        /// that have listeners. `isRestart` is true if the same member will be the primary again after a
        /// restart.
        case seal(groups: Int, isRestart: Bool)
    }

    /// The last statement that the proxy runs when it reads a listener's state. The agent recognizes the
    /// listener by this statement, and must not terminate its server process when it drains the primary.
    public static let listenerMark = "select 'matriarch keeps this listener'"

    /// The epoch (the number of the period in office) of the primary that gives this order.
    public let epoch: UInt64
    public let step: Step
    /// The longest time that the proxy may take to answer.
    public let timeout: Duration
    /// For each connection limit, how many new clients this proxy may admit while moving sessions have no
    /// server. It is nil except in the first order of a move.
    public private(set) var slots: [ConnectionSlots.ConnectionLimitScope: Int]?

    /// Creates an order, with the timeout and the slot counts clamped to their limits.
    ///
    /// - Parameter slots: The spare connection slots for each limit. Only the `ProxyLimits.connectionLimits`
    ///   entries with the fewest slots are kept.
    public init(
        epoch: UInt64, _ step: Step, timeout: Duration,
        slots: [ConnectionSlots.ConnectionLimitScope: Int]? = nil
    ) {
        (self.epoch, self.step, self.timeout) = (
            epoch, step, timeout.clamped(to: .zero...ProxyLimits.imageAge)
        )
        self.slots = slots.map { all in
            let scarcest = all.sorted { ($0.value, $0.key.value) < ($1.value, $1.key.value) }
            return Dictionary(
                scarcest.prefix(ProxyLimits.connectionLimits).map { ($0.key, min(max(0, $0.value), 99999)) }
            ) {
                $1
            }
        }
    }

    public init?(_ text: String) {
        let fields = KeyValueFields(text)
        let steps = [
            fields["park"] == nil ? Step.survey : .park, .hold, .excuse,
            .seal(groups: fields.number("groups") ?? 0, isRestart: fields["restart"] != nil),
        ]
        guard let epoch: UInt64 = fields.number("epoch"), let timeout = fields.duration("timeout"),
            let step = steps.first(where: { $0.word == fields["step"] })
        else { return nil }
        let slots = fields["slots"]?.split(separator: ",").compactMap {
            pair -> (ConnectionSlots.ConnectionLimitScope, Int)? in
            let numbers = pair.split(separator: ":").compactMap { UInt32($0) }
            return numbers.count == 2 ? (.init(value: numbers[0]), Int(numbers[1])) : nil
        }
        self.init(epoch: epoch, step, timeout: timeout, slots: slots.map { Dictionary($0) { $1 } })
    }

    /// The order as text for the proxy's control socket. `park` is encoded as a survey with an extra field,
    /// which is the only form that release 0.6 knows.
    public var text: String {
        var text = "step=\(step.word) epoch=\(epoch) timeout=\(timeout.nanoseconds)"
        if step == .park { text += " park=1" }
        if case .seal(let groups, let isRestart) = step {
            text += " groups=\(groups)\(isRestart ? " restart=1" : "")"
        }
        guard let slots else { return text }
        return text + " slots=" + slots.map { "\($0.key.value):\($0.value)" }.sorted().joined(separator: ",")
    }
}

extension ProxySessionCommand.Step {
    var isSurvey: Bool { self == .survey || self == .park }

    fileprivate var word: String {
        switch self {
        case .survey, .park: "survey"
        case .hold: "hold"
        case .excuse: "excuse"
        case .seal: "seal"
        }
    }
}

/// The numbers of sessions on the primary that can move, are busy, or cannot move.
public struct SessionTally: Equatable, Sendable {
    public var movable = 0
    /// The number of sessions that are in a transaction or are logging in.
    public var busy = 0
    public var unmovable: [SessionObstacle: Int] = [:]
    /// The number of proxy workers that have paused at least one session that has run `LISTEN`.
    public var groups = 0
    /// In the answer to a survey, the number of idle sessions whose state has not been read yet.
    public var unread = 0

    public init() {}

    public mutating func add(_ other: SessionTally) {
        (movable, busy, groups) = (movable + other.movable, busy + other.busy, groups + other.groups)
        unread += other.unread
        unmovable.merge(other.unmovable, uniquingKeysWith: +)
    }

    public init?(_ text: String) {
        let fields = KeyValueFields(text)
        let count = { (key: String) in (fields.number(key) as UInt32?).map { Int($0) } }
        guard let movable = count("movable"), let busy = count("busy") else { return nil }
        (self.movable, self.busy, groups) = (movable, busy, count("groups") ?? 0)
        unread = count("unread") ?? 0
        for obstacle in SessionObstacle.allCases { unmovable[obstacle] = count(obstacle.rawValue) }
    }

    public var text: String {
        let reasons = SessionObstacle.allCases.compactMap { kind in
            unmovable[kind].map { " \(kind.rawValue)=\($0)" }
        }
        return "movable=\(movable) busy=\(busy) groups=\(groups)\(reasons.joined())"
            + (unread > 0 ? " unread=\(unread)" : "")
    }
}

/// Agents exchange a tally as a single string, in the format of `text`.
extension SessionTally: Codable {
    public init(from decoder: any Decoder) throws {
        guard let tally = SessionTally(try String(from: decoder)) else {
            throw DecodingError.dataCorrupted(.init(codingPath: [], debugDescription: "not a tally"))
        }
        self = tally
    }

    public func encode(to encoder: any Encoder) throws { try text.encode(to: encoder) }
}

extension SessionTally {
    init(of sessions: some Sequence<Session>, forSurvey: Bool) {
        for session in sessions {
            guard let kept = session.kept else {
                if session.isUnkept { unmovable[.passedThrough, default: 0] += 1 }
                if session.isOpening, !forSurvey { busy += 1 }
                continue
            }
            switch forSurvey ? kept.prospect : kept.standing {
            case .movable: movable += 1
            case .busy: busy += 1
            case .unmovable(let obstacle): unmovable[obstacle, default: 0] += 1
            case nil: break
            }
            if forSurvey, kept.awaitsSurvey { unread += 1 }
            if kept.phase == .held, kept.move?.isListener == true { groups = 1 }
        }
    }
}

extension KeptSession {
    /// Whether a session can move to the next primary, is still busy, or cannot move.
    enum SessionMovability: Equatable {
        case movable
        case busy
        case unmovable(SessionObstacle)
    }

    /// The session's status while the proxy is pausing sessions for a move. It is nil if the client's login
    /// has stalled, so that the move does not wait for this client.
    var standing: SessionMovability? {
        switch phase {
        case .held, .flushing, .detached, .asking: return .movable
        case .connecting: return session.isWaiting ? .movable : .busy
        case .preparing, .reading, .loggingIn, .restoring, .listening: return .busy
        case .relaying:
            if !flow.isLoggedIn { return answeredAt.elapsed < ProxyLimits.answer ? .busy : nil }
            return isReplication || flow.isCountUnreliable
                ? knownObstacle.map(SessionMovability.unmovable) : .busy
        }
    }

    /// The session's status according to the last survey. It is nil if the client has not logged in, or if
    /// the survey did not include the session.
    fileprivate var prospect: SessionMovability? {
        guard flow.isLoggedIn else { return nil }
        if let obstacle = knownObstacle { return .unmovable(obstacle) }
        return move.map { $0.prospect ?? .busy }
    }
}

extension Session {
    /// Whether this is a session of a direct client that the proxy relays but cannot move. A connection of
    /// the readiness check does not count, because it never logs in.
    var isUnkept: Bool {
        kept == nil && arrival == nil && stage == .relaying && !packet.isCancel
            && gate?.tls.isAnswered != false
    }

    /// Whether this is a direct client that is still connecting to the primary, and whose session the proxy
    /// will then keep.
    fileprivate var isOpening: Bool {
        guard arrival == nil, !packet.isCancel else { return false }
        return [.connecting, .introducing, .negotiating, .handshaking, .greeting].contains(stage)
    }
}

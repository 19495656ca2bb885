/// The state that the guard reports with every answer and event. The guard (`matriarch-guard`) is the parent
/// process of Postgres. See docs/internals/guard.md.
///
/// The agent *arms* the guard to allow Postgres to run as the primary until a deadline. Each such permission
/// is numbered by an *epoch*, which is the Raft term in which the permission was given.
public struct GuardState: Hashable, Sendable {
    /// The role in which the guard currently allows Postgres to run.
    public enum Mode: String, Sendable {
        /// Postgres has no permission to be the primary (no epoch is armed), and no Postgres process is
        /// running.
        case stopped
        /// Postgres is running, and has no permission to accept writes.
        case standby
        /// Postgres has permission to be the primary (an epoch is armed). Postgres is not necessarily running
        /// at the moment.
        case primary
    }

    /// Whether the guard is currently shutting Postgres down, killing it, or doing neither.
    public enum ShutdownAction: String, Sendable { case none, stop, kill }

    /// How and when the postmaster that the guard started last has exited.
    public struct PostmasterExit: Hashable, Sendable {
        /// The exit status, or the negated signal number if a signal terminated the postmaster.
        public let code: Int32
        public let at: Instant
    }

    public let mode: Mode
    /// The epoch in which Postgres may currently run as the primary, or nil if the guard is not armed.
    public let epoch: UInt64?
    /// The time at which the permission to run as the primary expires, or 0 if the guard is not armed.
    public let deadline: Deadline
    /// The highest epoch whose permission has been withdrawn. The guard never accepts that epoch or an
    /// earlier one again.
    public let disarmed: UInt64
    /// The postmaster's PID. Nil proves that Postgres is dead: no process remains of the Postgres that the
    /// guard started.
    public let postmaster: Int32?
    /// The postmaster's start time, in clock ticks since boot. It distinguishes the postmaster from a later
    /// process with the same PID.
    public let startTime: UInt64
    public let exit: PostmasterExit?
    /// The time at which the guard finished killing Postgres, or nil if this run of Postgres was not killed.
    public let killedAt: Instant?
    public let ending: ShutdownAction
    /// Whether a kill is incomplete only because processes are blocked in the kernel. Each of them has
    /// SIGKILL pending, so none can run Postgres code again.
    public let isKillPending: Bool
    /// The time at which the guard kills Postgres after suspending it (with SIGSTOP) at `deadline`. It is nil
    /// if suspension is not allowed, so that Postgres is killed at `deadline`.
    public let suspensionEnd: Deadline?
    public let isSuspended: Bool
    /// The time until which Postgres was able to run under the lease that has expired. It is nil if no lease
    /// has expired.
    public let ranUntil: Instant?
    /// Whether the guard's stderr, which Postgres inherits, has no room for more output.
    public let isLogFull: Bool

    /// Parses the guard's state from text of the form "mode=… epoch=… …". Returns nil if the text is
    /// malformed. Unknown keys are ignored, because a newer guard may add keys.
    init?(_ text: Substring) {
        var values: [Substring: Substring] = [:]
        for word in text.split(separator: " ") {
            guard let equals = word.firstIndex(of: "=") else { return nil }
            values[word[..<equals]] = word[word.index(after: equals)...]
        }
        guard let mode = values["mode"].flatMap({ Mode(rawValue: String($0)) }),
            let epoch = values["epoch"].flatMap({ UInt64($0) }),
            let deadline = values["deadline"].flatMap({ Int64($0) }),
            let disarmed = values["disarmed"].flatMap({ UInt64($0) }),
            let postmaster = values["postmaster"].flatMap({ Int32($0) }),
            let startTime = values["start"].flatMap({ UInt64($0) }),
            let killedAt = values["killed"].flatMap({ Int64($0) }),
            let ending = values["ending"].flatMap({ ShutdownAction(rawValue: String($0)) }),
            let exit = values["exit"].map(Self.exit)
        else { return nil }
        self.mode = mode
        self.epoch = epoch == 0 ? nil : epoch
        self.deadline = Deadline(nanoseconds: deadline)
        self.disarmed = disarmed
        self.postmaster = postmaster == 0 ? nil : postmaster
        self.startTime = startTime
        self.exit = exit
        self.killedAt = killedAt == 0 ? nil : Instant(nanoseconds: killedAt)
        self.ending = ending
        isKillPending = values["doomed"] == "1"
        let end = values["suspend"].flatMap { Int64($0) } ?? 0
        suspensionEnd = end == 0 ? nil : Deadline(nanoseconds: end)
        isSuspended = values["suspended"] == "1"
        isLogFull = values["logfull"] == "1"
        ranUntil = values["ran"].flatMap { Int64($0) }.flatMap { $0 == 0 ? nil : Instant(nanoseconds: $0) }
    }

    private static func exit(_ text: Substring) -> PostmasterExit? {
        let parts = text.split(separator: ":")
        guard parts.count == 2, let code = Int32(parts[0]), let at = Int64(parts[1]) else { return nil }
        return PostmasterExit(code: code, at: Instant(nanoseconds: at))
    }
}

/// A request from the agent to the guard.
public enum GuardRequest: Hashable, Sendable {
    /// Identifies the agent to the guard. `session` is the agent's start time on `BootClock`. The guard obeys
    /// only the most recently started agent that has sent this request.
    case hello(session: Int64)
    case state
    /// Starts Postgres with `-D` and the data directory that the guard was configured with, followed by
    /// `arguments`. The variables in `environment` are added to the guard's own environment.
    case start(standby: Bool, arguments: [String], environment: [String: String])
    /// Allows Postgres to accept writes until `deadline`.
    case arm(epoch: UInt64, deadline: Deadline, then: LeaseExpiryAction = .kill)
    /// Extends the permission to accept writes until a later `deadline`.
    case renew(epoch: UInt64, deadline: Deadline, then: LeaseExpiryAction = .kill)
    /// Withdraws the permission to accept writes, without stopping Postgres. The guard allows this only while
    /// Postgres is dead or is certainly still in recovery. After a promotion was requested, the agent MUST
    /// NOT send this request, and must send `kill` instead.
    case disarm(epoch: UInt64)
    case stop(ShutdownMode, boundMilliseconds: UInt32)
    /// Kills Postgres, and withdraws its permission to accept writes. The guard answers when all Postgres
    /// processes are gone, or answers `pending` after 250 ms.
    case kill

    /// The Postgres shutdown mode for a `stop` request.
    public enum ShutdownMode: String, Sendable { case fast, immediate }

    /// What the guard does to Postgres when the deadline passes without a renewal.
    public enum LeaseExpiryAction: Hashable, Sendable {
        case kill
        /// The guard suspends all Postgres processes with SIGSTOP, which may take up to `within`. It kills
        /// them if they are still suspended after the time given by `for`.
        case suspend(within: Duration, for: Duration)

        fileprivate var words: String {
            guard case .suspend(let stopTime, let length) = self else { return "" }
            return " \(stopTime.milliseconds) \(length.milliseconds)"
        }
    }

    private static let separator = "\u{1f}"

    /// The request, encoded as a packet for the guard's socket.
    var packet: [UInt8] {
        let text =
            switch self {
            case .hello(let session): "hello \(session)"
            case .state: "state"
            case .start(let standby, let arguments, let environment):
                (["start \(standby ? "standby" : "primary")"]
                    + environment.sorted { $0.key < $1.key }.map { "e\($0)=\($1)" }
                    + arguments.map { "a\($0)" }).joined(separator: Self.separator)
            case .arm(let epoch, let deadline, let expiry):
                "arm \(epoch) \(deadline.nanoseconds)" + expiry.words
            case .renew(let epoch, let deadline, let expiry):
                "renew \(epoch) \(deadline.nanoseconds)" + expiry.words
            case .disarm(let epoch): "disarm \(epoch)"
            case .stop(let how, let bound): "stop \(how.rawValue) \(bound)"
            case .kill: "kill"
            }
        return Array(text.utf8)
    }
}

/// The guard's answer to a request.
public enum GuardAnswer: Hashable, Sendable {
    case done(GuardState)
    /// The guard is killing Postgres, but some processes are still blocked in the kernel. The guard sends an
    /// event when the last process is gone.
    case pending(GuardState, survivors: String)
    /// The guard has refused the request. `reason` is a fixed keyword, such as "superseded", "stale", "over",
    /// "late", "writable", "foreign" or "locked". docs/internals/guard.md lists the keywords.
    case refused(GuardState, reason: String, explanation: String)

    public var state: GuardState {
        switch self {
        case .done(let state), .pending(let state, _), .refused(let state, _, _): state
        }
    }
}

/// A notification that the guard sends without being asked.
public struct GuardEvent: Hashable, Sendable {
    public enum Kind: Hashable, Sendable {
        /// Postgres has exited by itself or after a shutdown request, and none of its processes remains.
        case exited
        /// The guard has finished killing Postgres, and no Postgres process remains.
        case killed
        /// The guard has begun to kill or to suspend Postgres.
        case fenced(reason: String)
    }

    public let kind: Kind
    public let state: GuardState
}

/// A packet received from the guard: either an answer to a request, or an event.
enum GuardPacket: Hashable, Sendable {
    case answer(GuardAnswer)
    case event(GuardEvent)

    init?(_ bytes: some Collection<UInt8>) {
        let text = String(decoding: bytes, as: UTF8.self)
        let (verdict, rest) = Self.firstWord(text[...])
        let (body, why) = Self.splitExplanation(rest)
        switch verdict {
        case "OK":
            guard let state = GuardState(body) else { return nil }
            self = .answer(.done(state))
        case "PENDING":
            guard let state = GuardState(body) else { return nil }
            self = .answer(.pending(state, survivors: why))
        case "ERR":
            let (reason, state) = Self.firstWord(body)
            guard let state = GuardState(state) else { return nil }
            self = .answer(.refused(state, reason: String(reason), explanation: why))
        case "EVENT":
            guard let event = Self.event(body) else { return nil }
            self = .event(event)
        default: return nil
        }
    }

    private static func event(_ text: Substring) -> GuardEvent? {
        var (name, rest) = firstWord(text)
        var kind: GuardEvent.Kind
        switch name {
        case "exited": kind = .exited
        case "killed": kind = .killed
        case "fenced":
            (name, rest) = firstWord(rest)
            guard name.hasPrefix("reason=") else { return nil }
            kind = .fenced(reason: String(name.dropFirst("reason=".count)))
        default: return nil
        }
        return GuardState(rest).map { GuardEvent(kind: kind, state: $0) }
    }

    private static func firstWord(_ text: Substring) -> (word: Substring, rest: Substring) {
        let end = text.firstIndex(of: " ") ?? text.endIndex
        return (text[..<end], text[end...].dropFirst())
    }

    /// Splits a packet at " why=" into its body and its explanation. The explanation comes last in the
    /// packet, and may contain any characters.
    ///
    /// The search is written by hand, because `firstRange(of:)` would load the regular expression library
    /// into the proxy's memory.
    private static func splitExplanation(_ text: Substring) -> (body: Substring, why: String) {
        let (mark, bytes) = (" why=".utf8, text.utf8)
        guard let start = bytes.indices.first(where: { bytes[$0...].starts(with: mark) }) else {
            return (text, "")
        }
        return (text[..<start], String(decoding: bytes[start...].dropFirst(mark.count), as: UTF8.self))
    }
}

public import Consensus

/// One line of a health check, as operators and Fly's tooling read it.
public struct CheckLine: Hashable, Sendable {
    public var name: String
    /// What was found, or why the check fails.
    public var text: String
    public var isPassing: Bool
    /// How long the measurement took; nil when the result was known already.
    public var took: Duration?

    public init(_ name: String, _ text: String, isPassing: Bool = true, took: Duration? = nil) {
        self.name = name
        self.text = text
        self.isPassing = isPassing
        self.took = took
    }
}

/// Periodic measurements for the health checks. No decision depends on them.
public struct CheckSample: Hashable, Sendable {
    public var takenAt: Instant
    public var machine: [CheckLine]
    /// The lines about the local Postgres, in any role.
    public var postgres: [CheckLine]
    /// The disk capacity; on a primary only.
    public var capacity: CheckLine?
    /// On a primary only.
    public var horizon: VacuumHorizon?

    /// How long a sample is valid. Samples come at least every half minute.
    public static let validity = Duration.seconds(60)

    public init(
        takenAt: Instant, machine: [CheckLine], postgres: [CheckLine] = [], capacity: CheckLine? = nil
    ) {
        self.takenAt = takenAt
        self.machine = machine
        self.postgres = postgres
        self.capacity = capacity
    }
}

/// A member's three health checks: the one source of `/flycheck/…` and of the CHECKS column of `status`.
///
/// Whatever can expire takes the time as a parameter, because the caller may hold an outdated value.
public struct Checks: Hashable, Sendable {
    public enum Name: String, CaseIterable, Sendable { case pg, vm, role }

    public var role = MemberRole.none
    public var writableUntil: Instant?
    /// Clients are let in. A primary is open only while it may write.
    public var isOpen = false
    /// The host that a standby streams from; nil when it receives nothing.
    public var upstream: String?
    /// A delayed standby replays the WAL that it has, and streams afterwards.
    public var isWorkingOffDelay = false
    /// What blocks the member, as text.
    public var reason: String?
    public var sample: CheckSample?
    /// Set while applications' writes are refused for lack of disk space.
    public var fullDisk: FullDisk?
    /// Why no new client gets in, by the readiness probe.
    public var loginFailure: String?

    public init() {}

    /// The names of the failing checks.
    public func failing(at now: Instant) -> [String] { failures(at: now).map(\.check) }

    /// The failing checks, each with its first failing line.
    func failures(at now: Instant) -> [(check: String, text: String)] {
        let all: [(Name, [CheckLine])] = [
            (.pg, postgres(at: now)), (.vm, machine(at: now)), (.role, [role(at: now)]),
        ]
        return all.compactMap { check, lines in
            lines.first { !$0.isPassing }.map { (check.rawValue, "\($0.name): \($0.text)".bounded) }
        }
    }

    public func isWritable(at now: Instant) -> Bool { writableUntil.map { now < $0 } ?? false }

    /// The role as a single word. `zombie` is a primary that may not write.
    public func role(at now: Instant) -> CheckLine {
        switch role {
        case .primary where !isWritable(at: now): CheckLine("role", "zombie", isPassing: false)
        case .none: CheckLine("role", "unknown", isPassing: false)
        case .primary, .replica, .witness, .proxy: CheckLine("role", role.rawValue)
        }
    }

    public func machine(at now: Instant) -> [CheckLine] {
        guard let sample = fresh(at: now) else {
            return [CheckLine("machine", "no recent measurement is available", isPassing: false)]
        }
        return sample.machine
    }

    public func postgres(at now: Instant) -> [CheckLine] {
        let sampled =
            fresh(at: now)?.postgres
            ?? [CheckLine("connections", "unknown: the agent has no recent count", isPassing: false)]
        switch role {
        case .witness, .proxy: return [CheckLine("postgres", "a \(role.rawValue) holds no data")]
        case .none:
            let why = reason ?? "Postgres does not run, or does not answer"
            return [CheckLine("postgres", "failed to connect with local node: \(why)", isPassing: false)]
        case .replica:
            let line = CheckLine("transactions", loginFailure ?? "readonly", isPassing: loginFailure == nil)
            return [line, replication] + sampled
        case .primary:
            return [transactions(at: now)] + sampled + [locks] + (fresh(at: now)?.capacity.map { [$0] } ?? [])
        }
    }

    private var replication: CheckLine {
        if isWorkingOffDelay {
            return CheckLine("replication", "replaying its delayed WAL; streaming starts afterwards")
        }
        guard let upstream else {
            let why = reason.map { ": \($0)" } ?? ""
            return CheckLine("replication", "receives no WAL from a primary\(why)", isPassing: false)
        }
        return CheckLine("replication", "syncing from \(upstream)")
    }

    private func transactions(at now: Instant) -> CheckLine {
        if let fullDisk { return CheckLine("transactions", "read-only: \(fullDisk)", isPassing: false) }
        if isWritable(at: now) { return CheckLine("transactions", "read/write") }
        let why =
            reason ?? "either the agent's regular test write has not committed in time, or the "
            + "primary's lease has expired. Run `matriarch explain`"
        return CheckLine("transactions", "no writes: \(why)", isPassing: false)
    }

    /// Other tools fence a former primary with lock files. Here the lease does that.
    private var locks: CheckLine {
        isOpen
            ? CheckLine("cluster-locks", "No active locks detected")
            : CheckLine(
                "cluster-locks", "client connections are not accepted (this check is not about SQL locks)",
                isPassing: false)
    }

    private func fresh(at now: Instant) -> CheckSample? {
        sample.flatMap { now - $0.takenAt < CheckSample.validity ? $0 : nil }
    }
}

extension Node {
    public var checks: Checks {
        var checks = Checks()
        checks.role = isResuming ? .primary : settings.member.isProxy ? .proxy : memberRole
        checks.writableUntil = writableUntil
        checks.isOpen = isOpen || isResuming
        if isStreaming { checks.upstream = postgres.report?.streamingFrom.map(Node.host) ?? "the primary" }
        checks.reason = graveError ?? healthWarning ?? writesStandStill ?? decision.reason
        (checks.sample, checks.isWorkingOffDelay) = (health.sample, isWorkingOffDelay)
        (checks.fullDisk, checks.loginFailure) = (document?.fullDisk, clientBar?.reason)
        return checks
    }

    private static func host(_ address: String) -> String {
        guard let colon = address.lastIndex(of: ":") else { return address }
        return String(address[..<colon])
    }

    /// The member does what its role is for: takes writes, streams, or votes.
    var isServing: Bool {
        switch memberRole {
        case .witness, .proxy: heardLeader != nil
        case .primary: isOpen
        case .replica: isStreaming || isWorkingOffDelay
        case .none: false
        }
    }
}

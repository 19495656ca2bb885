public import Consensus

/// One line in the output of a health check, which is read by operators and by Fly.io's tools.
public struct CheckLine: Hashable, Sendable {
    public var name: String
    /// A description of what the check found, or of why it fails.
    public var text: String
    public var isPassing: Bool
    /// How long the measurement took; nil if the line needed no measurement of its own.
    public var took: Duration?

    public init(_ name: String, _ text: String, isPassing: Bool = true, took: Duration? = nil) {
        self.name = name
        self.text = text
        self.isPassing = isPassing
        self.took = took
    }
}

/// One set of the periodic measurements that the health checks display. The agent bases none of its decisions
/// on them.
public struct HealthCheckSample: Hashable, Sendable {
    public var takenAt: Instant
    public var machine: [CheckLine]
    /// The check results for the local Postgres that apply to both a primary and a standby.
    public var postgres: [CheckLine]
    /// The result of the disk capacity check; nil unless this member is the primary.
    public var capacity: CheckLine?
    /// How close the database is to transaction ID wraparound, and what holds vacuum back; nil unless this
    /// member is the primary.
    public var horizon: VacuumHorizon?
    /// The users' replication slots that are closest to being invalidated. It is empty on a standby.
    public var slots: [ConsumerSlot] = []

    /// The age at which a sample is too old to be used. A new sample is normally taken at least every 30
    /// seconds.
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

/// The state from which a member's three health checks (`pg`, `vm` and `role`) are computed. Both the HTTP
/// endpoints `/flycheck/…` and the CHECKS column of `matriarch status` use this type.
///
/// The methods take the current time as a parameter because the caller may hold an old copy of this value. An
/// expired lease or measurement must then still fail its check.
public struct HealthChecks: Hashable, Sendable {
    public enum Name: String, CaseIterable, Sendable { case pg, vm, role }

    public var role = MemberRole.none
    public var writableUntil: Instant?
    /// Whether this member is the primary and accepts client connections. A primary accepts them only while
    /// it is allowed to write.
    public var isOpen = false
    /// The host that this standby streams WAL from; nil when it is not streaming.
    public var upstream: String?
    /// Whether this is a delayed standby that is still replaying the WAL that it already has. It starts
    /// streaming afterwards, so the lack of streaming is not a failure.
    public var isWorkingOffDelay = false
    /// A description of what keeps the member from working normally; nil if nothing does.
    public var reason: String?
    public var sample: HealthCheckSample?
    /// The full disk because of which the cluster refuses writes from applications; nil while there is enough
    /// space.
    public var fullDisk: FullDisk?
    /// The reason why new clients cannot connect, as found by the readiness checks; nil if they can connect.
    public var loginFailure: String?

    public init() {}

    /// Returns the names of the failing checks.
    public func failing(at now: Instant) -> [String] { failures(at: now).map(\.check) }

    /// Returns the name of each failing check, together with the text of its first failing line.
    func failures(at now: Instant) -> [(check: String, text: String)] {
        let all: [(Name, [CheckLine])] = [
            (.pg, postgres(at: now)), (.vm, machine(at: now)), (.role, [role(at: now)]),
        ]
        return all.compactMap { check, lines in
            lines.first { !$0.isPassing }.map { (check.rawValue, "\($0.name): \($0.text)".bounded) }
        }
    }

    public func isWritable(at now: Instant) -> Bool { writableUntil.map { now < $0 } ?? false }

    /// Returns the `role` check, whose text is the member's role as a single word. A primary that is not
    /// writable is reported as `zombie`, and fails the check.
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

    /// The `cluster-locks` line, which passes while the primary accepts client connections. The name comes
    /// from other tools that fence a former primary with lock files. Matriarch uses a lease for fencing
    /// instead.
    private var locks: CheckLine {
        isOpen
            ? CheckLine("cluster-locks", "No active locks detected")
            : CheckLine(
                "cluster-locks", "client connections are not accepted (this check is not about SQL locks)",
                isPassing: false)
    }

    private func fresh(at now: Instant) -> HealthCheckSample? {
        sample.flatMap { now - $0.takenAt < HealthCheckSample.validity ? $0 : nil }
    }
}

extension Node {
    public var checks: HealthChecks {
        var checks = HealthChecks()
        checks.role = isResuming ? .primary : settings.member.isProxy ? .proxy : memberRole
        checks.writableUntil = writableUntil
        checks.isOpen = isOpen || isResuming
        if postgres.isStreaming {
            checks.upstream = postgres.report?.streamingFrom.map(Node.host) ?? "the primary"
        }
        checks.reason = seriousError ?? healthWarning ?? notWritableReason ?? decision.reason
        (checks.sample, checks.isWorkingOffDelay) = (health.sample, isWorkingOffDelay)
        (checks.fullDisk, checks.loginFailure) = (document?.fullDisk, clientBlockingFault?.reason)
        return checks
    }

    private static func host(_ address: String) -> String {
        guard let colon = address.lastIndex(of: ":") else { return address }
        return String(address[..<colon])
    }

    /// Whether this member is doing the work of its role. A primary must accept clients, a standby must
    /// stream or replay delayed WAL, and a witness or proxy member must be in contact with the Raft leader.
    var isServing: Bool {
        switch memberRole {
        case .witness, .proxy: heardLeader != nil
        case .primary: isOpen
        case .replica: postgres.isStreaming || isWorkingOffDelay
        case .none: false
        }
    }
}

public import Platform
public import Supervision

/// All that the checks on 5500 are answered from: one immutable value, published by the control thread.
///
/// Every claim carries the time until which it may be made, because the thread that would take it back may
/// be stuck: an agent that hangs reads as not writable the moment its lease is over.
public struct HTTPReport: Sendable {
    /// Until when this node may call itself the writable primary: lease, open primary and
    /// write probe all taken into account. `.min` on any other node.
    public var writableUntil = Deadline.distantPast
    /// Until when the rest may be believed without a newer report.
    public var validUntil = Deadline.distantPast
    public var state = MemberState.starting
    public var role = MemberRole.none
    /// `streaming`, or nil. Patroni's other word, `in archive recovery`, takes a `restore_command`, and no
    /// standby here has one.
    public var replicationState: String?
    /// How far the local replay is behind the primary; nil when that is not known.
    public var lagBytes: UInt64?
    /// How far what was received is behind the primary; nil when that is not known.
    public var receivedLagBytes: UInt64?
    /// The lag up to which a replica counts as ready (`maximum_lag_on_failover`).
    public var readyLagBytes: UInt64 = 16 << 20
    /// Still a standby, and on its way to become the primary: it belongs into neither pool.
    public var isTakingOver = false
    /// A standby that is not ready, and that readers should leave to others.
    public var yieldsReads = false
    public var copy = Copy.uncounted
    /// The node's own, from the settings.
    public var tags: [String] = []
    public var checks = Checks()
    /// Until when this primary may go on without a majority; `.min` on any other node.
    public var leaseUntil = Deadline.distantPast
    /// The duration of a new lease.
    public var leaseSeconds = 5.0
    public var probes: ProbeSilence?
    public var takeovers = Takeovers()
    public var renewalGaps: Histogram?
    public var proxy: ProxyFigures?
    /// Nil while nothing is copied to this node.
    public var copied: (bytes: UInt64, total: UInt64)?
    /// The answer of `/explain`, computed on request. Nil before the first report.
    public var explain: (@Sendable () -> Explanation)?
    /// The cluster-wide settings, computed on request; nil while this node is in no cluster.
    public var config: @Sendable () -> PatroniConfig? = { nil }
    /// The last sample of Postgres' statistics; nil while it can't be queried.
    public var statistics: PostgresStatistics?
    /// The newest that this node recorded, oldest first.
    public var events: [any ShownEvent] = []
    /// The same of all members, as far as this node has heard: each takeover told as one. It is computed on
    /// request.
    public var news: @Sendable () -> [any ShownEvent] = { [] }
    /// Called when the page is requested, so that the other members' events are gathered.
    public var onLook: (@Sendable () -> Void)?
    /// The HTTP port that members of this cluster have.
    public var port: UInt16 = 5500
    /// Why the node is as it is, for people; shown with each answer.
    public var reason: String?
    public var status: StatusReport
    /// Until when `status.writable` may be repeated when it is true.
    public var statusWritableUntil = Deadline.distantPast

    /// For how many seconds the probes of the local Postgres did not pass.
    public struct ProbeSilence: Sendable {
        public var session: Double
        public var disk: Double

        public init(session: Double, disk: Double) {
            self.session = session
            self.disk = disk
        }
    }

    /// What the proxy of this node does, and has done since it started.
    public struct ProxyFigures: Sendable {
        public var sessions: Int
        public var held: Int
        public var accepted: UInt64
        public var cut: UInt64
        public var refused: [(reason: String, count: UInt64)]
        public var bytesToServer: UInt64
        public var bytesToClient: UInt64
        public var kept = 0
        public var moved: UInt64 = 0
        public var ended: [(reason: String, count: UInt64)] = []

        public init(
            sessions: Int, held: Int, accepted: UInt64, cut: UInt64,
            refused: [(reason: String, count: UInt64)], bytesToServer: UInt64, bytesToClient: UInt64
        ) {
            self.sessions = sessions
            self.held = held
            self.accepted = accepted
            self.cut = cut
            self.refused = refused
            self.bytesToServer = bytesToServer
            self.bytesToClient = bytesToClient
        }
    }

    /// What an acknowledged commit has to do with this standby.
    public enum Copy: Sendable {
        case uncounted
        /// Enough of several have it, which may or may not be this one.
        case counted
        /// No commit is acknowledged before this standby has it.
        case required
    }

    /// A node of which nothing is known yet.
    public init(status: StatusReport) { self.status = status }

    /// What is said for an agent that does not report.
    static let silence = "the agent is not responding, so its status is out of date"

    public func isWritable(at now: Instant) -> Bool { isValid(at: now) && now < writableUntil }
    public func isValid(at now: Instant) -> Bool { now < validUntil }

    /// The local Postgres runs and answers.
    var isRunning: Bool { !role.isWithoutData && Self.isRunning(state, role) }

    /// The Postgres of a fenced or joining member counts as running only if it is a standby.
    static func isRunning(_ state: MemberState, _ role: MemberRole) -> Bool {
        switch state {
        case .started: true
        case .fenced, .joining: role == .replica
        case .starting, .cloning, .rewinding, .stopped, .failed, .unreachable: false
        }
    }

    /// The line about this node in its own status.
    var own: StatusReport.Line? { status.members.first { $0.name == status.node } }
}

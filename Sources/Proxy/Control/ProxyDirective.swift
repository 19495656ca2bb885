public import Platform

/// A server as clients should find it: the primary as one promotion made it (another epoch or another address
/// is another target), or a standby.
public struct ProxyTarget: Hashable, Sendable {
    /// The epoch is 0 for a standby.
    public let epoch: UInt64
    public let address: SocketAddress

    public var isStandby: Bool { epoch == 0 }

    public init(epoch: UInt64, address: SocketAddress) {
        self.epoch = epoch
        self.address = address
    }

    var name: String { isStandby ? "standby at \(address)" : "primary at \(address) (term \(epoch))" }
}

/// Where sessions go, and for how long that may be believed without hearing from the agent again.
public struct ProxyRoute: Hashable, Sendable {
    public let target: ProxyTarget
    /// Until when new sessions may be opened to the target.
    public let validUntil: Deadline
    /// How long after `validUntil` established sessions are left alone.
    public let cutAfter: Duration
    /// Epochs are comparable within one cluster only, and another one may have the same name.
    public var clusterID: String?
    /// Standbys log in as this role, and never through a proxy.
    public var replicationRole: String?
    /// The cluster's access rules decide who else may replicate, such as a standby that is not adopted yet.
    public var relaysReplication = false
    /// For reads: standbys besides the target, since a cancel may come to another node than its session.
    public var others: [SocketAddress] = []
    /// The other members' proxies, which hold back replies while a cancel inside TLS is on its way. Nil when
    /// this node's agent or the primary's has not shown that it answers the questions for that.
    public var peerProxies: [SocketAddress]?
    /// The access rules depend on addresses, so a session must reach Postgres from its client's alias.
    public var keepsAddresses = false
    /// The proxy terminates the TLS of all new sessions for which it can.
    public var terminatesTLS = false
    /// The target takes no new clients because it is about to stop, and its statements are still running.
    public var isDraining = false
    /// The proxy keeps new sessions, so that they can move to the next primary.
    public var keepsSessions = false
    public var rotations = Rotations()
    /// The member that has the target.
    public var member: String?
    /// That member's proxy; nil when it is this one or is turned off.
    public var proxy: SocketAddress?

    public init(target: ProxyTarget, validUntil: Deadline, cutAfter: Duration) {
        self.target = target
        self.validUntil = validUntil
        self.cutAfter = cutAfter
    }

    /// When established sessions are cut unless the route is renewed.
    public var cutAt: Instant { validUntil + cutAfter }
}

/// What a port of the proxy is for. Each purpose has a port, workers and directives of its own.
public enum ProxyPurpose: String, Sendable, CaseIterable {
    /// Sessions are with the primary or with nobody: they end when it is another.
    case writes
    /// Sessions stay with the server that they found, for as long as that serves them.
    case reads
}

/// What the agent wants done with clients. The newest directive replaces all earlier ones.
public enum ProxyDirective: Hashable, Sendable {
    case route(ProxyRoute)
    /// There is no primary to send anybody to. The reason is shown to clients that are turned away.
    case hold(reason: String)

    public var target: ProxyTarget? {
        if case .route(let route) = self { route.target } else { nil }
    }

    /// After about this long without an answer a server's machine counts as gone. It is well after sessions
    /// are cut anyway, and no less than TCP needs to get over a few lost packets.
    var serverSilenceSeconds: Int32 {
        guard case .route(let route) = self else { return Limit.keepaliveSeconds }
        return 3 * Int32(min(max(route.cutAfter.wholeSeconds, 5), 60))
    }

    /// All servers that the directive names.
    var targets: [ProxyTarget] {
        guard case .route(let route) = self else { return [] }
        return [route.target] + route.others.map { ProxyTarget(epoch: 0, address: $0) }
    }

    /// Where a session that is opened at `now` goes; nil when it has to wait.
    func target(forNewSessionsAt now: Instant) -> ProxyTarget? {
        if case .route(let route) = self, now < route.validUntil { route.target } else { nil }
    }

    /// Why a client is kept waiting at `now`.
    func holdReason(at now: Instant) -> String {
        switch self {
        case .hold(let reason): reason
        case .route(let route) where now >= route.validUntil:
            "the \(route.target.name) is not accepting new clients at the moment, or this node has "
                + "lost contact with it"
        case .route(let route): "the \(route.target.name) does not accept connections"
        }
    }
}

/// Decides which directives count: those of the newest agent, and never an epoch older than one already seen.
///
/// An agent that was paused, or that replays what it knew before a crash, must not bring clients back to a
/// primary that has been replaced.
struct DirectiveBook: Equatable {
    enum Verdict: Equatable {
        case accepted
        case stale(highestEpoch: UInt64)
    }

    private(set) var directive = ProxyDirective.hold(
        reason: "the agent of this node has not contacted the proxy yet")
    private(set) var highestEpoch: UInt64 = 0
    private(set) var session: UInt64 = 0
    private(set) var cluster = ""
    /// The cluster whose epochs were seen, if the agent has named it.
    private(set) var clusterID: String?

    /// Takes an agent's hello. `session` grows with every start of an agent.
    ///
    /// Epochs are comparable within one cluster only, so another cluster begins at none.
    ///
    /// - Returns: false when a newer agent has spoken before; this one's directives must not be taken.
    mutating func welcome(session: UInt64, cluster: String) -> Bool {
        if session < self.session { return false }
        self.session = session
        if cluster != self.cluster {
            self.cluster = cluster
            highestEpoch = 0
            directive = .hold(reason: "the agent of this node has not reported a primary to the proxy yet")
        }
        return true
    }

    /// Records an epoch that was seen before, although the directive that named it is over.
    mutating func note(epoch: UInt64, clusterID: String?) {
        highestEpoch = max(highestEpoch, epoch)
        self.clusterID = clusterID
    }

    mutating func take(_ directive: ProxyDirective) -> Verdict {
        if case .route(let route) = directive {
            if let clusterID, let other = route.clusterID, other != clusterID { highestEpoch = 0 }
            clusterID = route.clusterID ?? clusterID
            let epoch = route.target.epoch
            if epoch < highestEpoch { return .stale(highestEpoch: highestEpoch) }
            highestEpoch = epoch
        }
        self.directive = directive
        return .accepted
    }
}

/// The reasons of a hold that are words of the control socket's protocol, and so never change.
public enum StandingHold: String {
    /// The hold outlasts the hold time.
    case patient = "PostgreSQL is being upgraded"
    /// Waiting does not end the hold, so clients are refused at once.
    case lasting = "this standby cluster takes no writes until `matriarch cluster promote`"
}

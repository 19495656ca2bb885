public import Platform

/// A Postgres server to which the proxy routes clients: the primary or a standby. A primary is identified by
/// both its address and its epoch, so the same server in another epoch is a different target.
public struct ProxyTarget: Hashable, Sendable {
    /// The election term in which the primary was allowed to accept writes; 0 for a standby.
    public let epoch: UInt64
    public let address: SocketAddress

    public var isStandby: Bool { epoch == 0 }

    public init(epoch: UInt64, address: SocketAddress) {
        self.epoch = epoch
        self.address = address
    }

    var name: String { isStandby ? "standby at \(address)" : "primary at \(address) (term \(epoch))" }
}

/// Says to which server the proxy sends sessions, and for how long it may do so unless the agent renews the
/// route.
public struct ProxyRoute: Hashable, Sendable {
    public let target: ProxyTarget
    /// The time until which the proxy may open new sessions to the target.
    public let validUntil: Deadline
    /// How long after `validUntil` the proxy lets established sessions continue before it terminates them.
    public let cutAfter: Duration
    /// The ID of the cluster; nil if the agent does not send one. Epochs can be compared only within one
    /// cluster, and the name alone is not enough, because two clusters may have the same name.
    public var clusterID: String?
    /// The name of the role as which standbys log in. The proxy refuses that role, because standbys connect
    /// directly to Postgres.
    public var replicationRole: String?
    /// Whether the proxy relays replication connections of other roles, such as from a standby that has not
    /// been adopted into the cluster yet. The cluster's `pg_hba.conf` rules then decide who may replicate.
    public var relaysReplication = false
    /// In a route for reads, the standbys other than the target. They get cancel requests too, because a
    /// request may arrive at another node than the one through which its session runs.
    public var others: [SocketAddress] = []
    /// The addresses of the other members' proxies, which hold back replies while an encrypted cancel request
    /// is delivered. It is nil if this node's agent or the primary's agent is not known to support that.
    public var peerProxies: [SocketAddress]?
    /// Whether the `pg_hba.conf` rules depend on the clients' addresses. Each session must then reach
    /// Postgres from an *alias*, a loopback address that stands for the client's network.
    public var keepsAddresses = false
    /// Whether the proxy terminates the TLS of every new session for which that is possible.
    public var terminatesTLS = false
    /// Whether the target is about to stop. It gets no new clients, but its running statements may still
    /// finish.
    public var isDraining = false
    /// Whether the proxy tracks the state of new sessions, so that it can move them to the next primary.
    public var keepsSessions = false
    public var rotations = CredentialRotationCounts()
    /// The name of the cluster member on which the target runs.
    public var member: String?
    /// The address of the proxy on the target's machine; nil if that is this proxy, or if that proxy is
    /// turned off.
    public var proxy: SocketAddress?

    public init(target: ProxyTarget, validUntil: Deadline, cutAfter: Duration) {
        self.target = target
        self.validUntil = validUntil
        self.cutAfter = cutAfter
    }

    /// The time at which the proxy terminates established sessions, unless the agent renews the route.
    public var cutAt: Instant { validUntil + cutAfter }
}

/// What a port of the proxy is used for. Each purpose has its own port, workers and directives.
public enum ProxyPurpose: String, Sendable, CaseIterable {
    /// Sessions go only to the primary. They are disconnected from their server when the primary changes.
    case writes
    /// Sessions go to a server for read-only queries, and stay with that server even if the route changes.
    case reads
}

/// The agent's instruction to the proxy: route clients to a server, or make them wait. The newest directive
/// replaces all earlier ones.
public enum ProxyDirective: Hashable, Sendable {
    case route(ProxyRoute)
    /// No server is available, so new clients wait. Clients that are finally refused are shown the reason.
    case hold(reason: String)

    public var target: ProxyTarget? {
        if case .route(let route) = self { route.target } else { nil }
    }

    /// The approximate number of seconds without a TCP response after which a server's machine is considered
    /// dead. It is normally well beyond `cutAfter`, when sessions are terminated anyway, and long enough for
    /// TCP to recover from a few lost packets.
    var serverSilenceSeconds: Int32 {
        guard case .route(let route) = self else { return ProxyLimits.keepaliveSeconds }
        return 3 * Int32(min(max(route.cutAfter.wholeSeconds, 5), 60))
    }

    /// All servers that the directive names: the route's target, followed by the other standbys.
    var targets: [ProxyTarget] {
        guard case .route(let route) = self else { return [] }
        return [route.target] + route.others.map { ProxyTarget(epoch: 0, address: $0) }
    }

    /// Returns the server for a session that is opened at `now`; nil if the session has to wait.
    func target(forNewSessionsAt now: Instant) -> ProxyTarget? {
        if case .route(let route) = self, now < route.validUntil { route.target } else { nil }
    }

    /// Returns the text that explains to a client why it has no server at the time `now`.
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

/// Keeps the current directive, and decides whether to accept a new one. It accepts only the most recently
/// started agent, and no route with an epoch below the highest seen so far.
///
/// This prevents an agent that was paused, or that repeats what it knew before a crash, from sending clients
/// back to a former primary.
struct DirectiveTracker: Equatable {
    /// Whether a directive was accepted, or was rejected because its epoch is outdated.
    enum DirectiveAcceptance: Equatable {
        case accepted
        case stale(highestEpoch: UInt64)
    }

    private(set) var directive = ProxyDirective.hold(
        reason: "the agent of this node has not contacted the proxy yet")
    private(set) var highestEpoch: UInt64 = 0
    private(set) var session: UInt64 = 0
    private(set) var cluster = ""
    /// The ID of the cluster to which `highestEpoch` belongs; nil if no route has named one.
    private(set) var clusterID: String?

    /// Handles an agent's hello message. `session` is a number that increases with every start of an agent.
    ///
    /// If the cluster's name has changed, the highest epoch is reset, because epochs can be compared only
    /// within one cluster.
    ///
    /// - Returns: false if a newer agent has already registered. The caller must then reject this agent's
    ///   directives.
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

    /// Records an epoch that the proxy has seen earlier, even though the current directive may no longer name
    /// that epoch.
    mutating func note(epoch: UInt64, clusterID: String?) {
        highestEpoch = max(highestEpoch, epoch)
        self.clusterID = clusterID
    }

    mutating func handle(_ directive: ProxyDirective) -> DirectiveAcceptance {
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

/// The reasons in a `hold` directive that change how the proxy treats waiting clients. The proxy recognizes
/// them by their text, which is part of the control socket's protocol and must never change.
public enum SpecialHoldReason: String {
    /// Clients may wait longer than the usual limit, `--hold-time`, until the upgrade is over.
    case patient = "PostgreSQL is being upgraded"
    /// Clients are refused at once, because waiting would not bring them a primary.
    case lasting = "this standby cluster takes no writes until `matriarch cluster promote`"
    /// Clients of the read port are disconnected and refused at once, so that they try the next host.
    case unknownLag = "this node has lost contact with the primary, so its replication lag is unknown"
    /// As `unknownLag`, on both ports.
    case superseded = "this former primary site takes no writes or reads, because another site has taken over"

    /// Whether clients are refused at once if a directive gives `reason`.
    static func refusesAtOnce(_ reason: String) -> Bool {
        Self(rawValue: reason).map { $0 != .patient } ?? false
    }
}

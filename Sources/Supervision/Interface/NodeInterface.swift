public import Consensus

/// An input to the node. Events are delivered in the order in which they happened.
public enum NodeEvent: Sendable {
    case tick
    /// `channel` is set when the message came in on a link that the *sender* opened, and answers go back on
    /// that link. It is nil when the message came on a link that this node opened to the address on record.
    /// Only those messages may be votes.
    case received(Envelope, from: Sender, channel: Channel?, origin: LinkOrigin = LinkOrigin())
    /// A link was refused because another agent has this node's name and instance. `dialled` is nil when
    /// that agent opened the link.
    indirect case metNamesake(BootNonce, LinkOrigin, dialled: PeerAddress?)
    case persisted(NodeToken)
    /// A write of the state file failed, with the reason; nil once the write has succeeded after all.
    case stateUnwritten(String?)
    /// Sent at each change, and as the answer to each guard effect.
    case guardReported(GuardReport)
    /// The guard is gone or does not answer.
    case guardLost
    case postgresReported(PostgresReport)
    /// When the newest write probe that passed had begun; nil when it failed.
    case writeProbed(Instant?, error: String? = nil)
    /// Sent now and then, and each second while something is wrong.
    case healthReported(HealthReport)
    indirect case readinessReported(ReadinessReport)
    case postgresFinished(JobID, PostgresOutcome)
    /// The progress of a running order, for display (`12 MB of 40 MB copied`).
    case postgresProgress(JobID, String, isWaiting: Bool = false)
    /// Something that a running order did and that belongs in the event history.
    case postgresNoted(JobID, String)
    /// What the proxies have said to the `MoveOrder` of that number. Those that were silent are missing.
    case proxiesAnswered(UInt64, [MoveAnswer])
    case requested(RequestID, Command)
}

/// What the caller must do, in the order of the list. Effects are plain values: equal runs give equal lists.
public enum NodeEffect: Hashable, Sendable {
    /// Write durably off the control thread; answer with `.persisted`. Later writes cover earlier ones.
    indirect case persist(DurableState, NodeToken)
    /// Write the promise to tmpfs before any later message in the list is sent.
    case storePromise(Promise)
    case send(Envelope, to: Destination)
    /// Allow a primary under this epoch until the deadline (arms, or renews when armed for it already).
    /// Then Postgres is suspended or killed. A later epoch wakes a suspended one.
    case armGuard(epoch: Term, deadline: Instant, suspends: Bool = false)
    /// Forbid a primary; only when Postgres is dead or in recovery.
    case disarmGuard(epoch: Term)
    /// Kill Postgres and every backend now.
    case killPostgres(reason: String)
    case postgres(JobID, PostgresOrder)
    /// Cancel a running order as soon as possible (a clone whose source is gone).
    case cancelOrder(JobID)
    case route(Route)
    indirect case orderProxies(MoveOrder)
    /// The peers to keep links to.
    case connect([PeerAddress])
    indirect case answer(RequestID, CommandAnswer)
    indirect case record(EventRecord)
    /// Postgres is stopped and the node is done.
    case exit
    /// Set the state aside and start again as a new instance. Only the state of the data directory and the
    /// cluster that the node belonged to are remembered.
    indirect case startOver(keeping: DataState, from: Belonging)
}

public typealias NodeToken = UInt64

public typealias JobID = UInt64

public typealias RequestID = UInt64

/// A link that a peer opened to this node, for answers.
public typealias Channel = UInt64

public enum Destination: Hashable, Sendable {
    /// On the link that this node opened to the member's address on record.
    case member(MemberID)
    case channel(Channel)
    /// On every link that this node has opened (before there is a cluster).
    case everyone
}

public struct PeerAddress: Hashable, Comparable, Codable, Sendable {
    /// Nil for addresses from `peers` whose owner is not known yet.
    public var member: MemberID?
    public var host: String
    public var port: Int

    public init(member: MemberID?, host: String, port: Int) {
        self.member = member
        self.host = host
        self.port = port
    }

    public static func < (left: PeerAddress, right: PeerAddress) -> Bool {
        (left.host, left.port, left.member?.name ?? "") < (right.host, right.port, right.member?.name ?? "")
    }
}

/// Where the proxy sends the clients of port 5432.
public enum Route: Hashable, Sendable {
    /// To the primary of this epoch while `validUntil` is ahead.
    case primary(epoch: Term, host: String, port: Int, validUntil: Instant)
    /// Hold new clients. Sessions on the primary of this epoch stay until `until`. In a switchover another
    /// primary follows soon; otherwise this primary is expected to resume.
    case stay(epoch: Term, host: String, port: Int, until: Instant, isSwitchover: Bool)
    /// Hold new clients, and close the sessions on an older primary.
    case hold(reason: String, HoldKind = .ordinary)

    /// `proxy_hold_time` does not end the hold of an upgrade, and waiting does not end a standby cluster's.
    public enum HoldKind: Sendable { case ordinary, upgrade, standbyCluster }

    /// The epoch of the primary that sessions may be connected to; nil when there is none.
    public var epoch: Term? {
        switch self {
        case .primary(let epoch, _, _, _), .stay(let epoch, _, _, _, _): epoch
        case .hold: nil
        }
    }
}

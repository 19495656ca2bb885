public import Consensus

/// An input to `Node`, the state machine that makes the agent's decisions. Events are delivered in the order
/// in which they happened.
public enum NodeEvent: Sendable {
    case tick
    /// A message has arrived from another agent. `channel` is set if the message came on a connection that
    /// the *sender* opened, and answers go back on that connection. `channel` is nil if the message came on a
    /// connection that this node opened to the member's recorded address. Only a message on such an outgoing
    /// connection may count as a vote.
    case received(
        PeerMessage, from: Sender, channel: InboundLinkID?,
        origin: SenderConnectionInfo = SenderConnectionInfo())
    /// A connection was refused because the agent at the other end has the same member name and state
    /// directory ID as this node. `dialled` is the address that this node connected to, or nil if the other
    /// agent opened the connection.
    indirect case metNamesake(BootNonce, SenderConnectionInfo, dialled: PeerAddress?)
    case persisted(NodeToken)
    /// A write of the state file has failed for the given reason. The event is sent again with nil once the
    /// write has succeeded.
    case stateUnwritten(String?)
    /// The guard, which is the parent process of Postgres, has reported its state. It reports after each
    /// change, and in answer to each request from the node.
    case guardReported(GuardReport)
    /// The guard process has exited or does not answer.
    case guardLost
    case postgresReported(PostgresReport)
    /// A test write on the primary has finished. The instant is the start time of the newest test write that
    /// succeeded, or nil if the test write failed.
    case writeProbed(Instant?, error: String? = nil)
    /// The health probes have reported. A report arrives periodically, and every second while something is
    /// wrong.
    case healthReported(HealthReport)
    indirect case readinessReported(ReadinessReport)
    /// A probe or the proxy has met a shortage. The event is repeated for as long as the shortage lasts.
    indirect case ranShort(Shortage)
    /// The proxy or an earlier agent process has crashed. The node itself notices the crashes of Postgres and
    /// of the guard.
    indirect case crashed(Crash)
    /// A round of the checks that `Node.pathsToCheck` asks for has finished.
    case pathsChecked([PathCheck])
    case postgresFinished(JobID, PostgresOutcome)
    /// A running operation on Postgres reports its progress, in a text for display such as `12 MB of 40 MB
    /// copied`.
    case postgresProgress(JobID, String, isWaiting: Bool = false)
    /// A running operation on Postgres reports something that it did and that belongs in the event history.
    case postgresNoted(JobID, String)
    /// The proxies have answered the `SessionMoveCommand` with the given number. Proxies that did not answer
    /// in time are missing from the list.
    case proxiesAnswered(UInt64, [SessionMoveReply])
    case requested(RequestID, Command)
}

/// An action that `Node` asks its caller to perform. The caller must perform a list of effects in order.
/// Effects are plain values, so the same inputs always give equal lists.
public enum NodeEffect: Hashable, Sendable {
    /// Write the state durably, outside the thread that runs the node, and then deliver `NodeEvent.persisted`
    /// with the token. A later write also satisfies all earlier writes.
    indirect case persist(DurableState, NodeToken)
    /// Write this voter's promise not to vote for another member to tmpfs. The write must complete before any
    /// later message in the list of effects is sent.
    case storePromise(Promise)
    case send(PeerMessage, to: MessageDestination)
    /// Tell the guard process to let Postgres run as primary in the Raft term `epoch` until `deadline`. If
    /// the guard already allows this epoch, the deadline is extended. At the deadline the guard kills
    /// Postgres, or suspends it if `suspends` is true. Arming a later epoch resumes a suspended Postgres.
    case armGuard(epoch: Term, deadline: Instant, suspends: Bool = false)
    /// Tell the guard process to end the permission to run a primary in `epoch`. This is allowed only when
    /// Postgres is dead or in recovery.
    case disarmGuard(epoch: Term)
    /// Kill the postmaster and all its child processes immediately.
    case killPostgres(reason: String)
    case postgres(JobID, PostgresOperation)
    /// Cancel a running operation on Postgres as soon as possible, for example a clone whose source server is
    /// gone.
    case cancelOrder(JobID)
    case route(Route)
    indirect case orderProxies(SessionMoveCommand)
    /// Keep connections open to these peers.
    case connect([PeerAddress])
    indirect case answer(RequestID, CommandAnswer)
    indirect case record(EventRecord)
    /// Exit the agent. Postgres is already stopped, and the node has nothing left to do.
    case exit
    /// Set the agent's state file aside and start again with a new identity. The node remembers only the
    /// state of its data directory and the cluster to which it belonged.
    indirect case startOver(keeping: DataState, from: FormerMembership)
}

public typealias NodeToken = UInt64

public typealias JobID = UInt64

public typealias RequestID = UInt64

/// The ID of a connection that a peer opened to this node. The node uses the ID to send answers on the same
/// connection.
public typealias InboundLinkID = UInt64

/// The connection on which a message to another agent is sent.
public enum MessageDestination: Hashable, Sendable {
    /// Send on the connection that this node opened to the member's recorded address.
    case member(MemberID)
    case channel(InboundLinkID)
    /// Send on every connection that this node has opened. This is used before a cluster exists.
    case everyone
}

public struct PeerAddress: Hashable, Comparable, Codable, Sendable {
    /// The member at this address. It is nil for an address from the `peers` setting whose member is not
    /// known yet.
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

/// The instruction to the local proxy about where to send the clients that connect to port 5432.
public enum Route: Hashable, Sendable {
    /// Send clients to the primary of the Raft term `epoch`, until the time `validUntil`.
    case primary(epoch: Term, host: String, port: Int, validUntil: Instant)
    /// Make new clients wait, but keep the existing sessions on the primary of the Raft term `epoch` until
    /// the time `until`. In a switchover, another primary will follow soon. Otherwise the same primary is
    /// expected to resume.
    case stay(epoch: Term, host: String, port: Int, until: Instant, isSwitchover: Bool)
    /// Make new clients wait, and close the sessions that are connected to a former primary.
    case hold(reason: String, HoldKind = .ordinary)

    /// The reason for making clients wait, which determines how long they wait. During a major upgrade,
    /// `proxy_hold_time` does not limit the wait. In a standby cluster, waiting is useless, because no
    /// primary will appear.
    public enum HoldKind: Sendable { case ordinary, upgrade, standbyCluster }

    /// The Raft term of the primary to which sessions may stay connected. It is nil if there is no such
    /// primary.
    public var epoch: Term? {
        switch self {
        case .primary(let epoch, _, _, _), .stay(let epoch, _, _, _, _): epoch
        case .hold: nil
        }
    }
}

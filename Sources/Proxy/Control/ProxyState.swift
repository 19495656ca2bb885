/// A proxy's current routes and counters, as it reports them on its control socket.
public struct ProxyState: Hashable, Sendable {
    /// The epoch (election term), host and port of the primary in the current route. All three are nil while
    /// the agent names no primary.
    public var epoch: UInt64?
    public var host: String?
    public var port: UInt16?
    /// The host and port to which new sessions on the read port go; nil while that port has no valid route.
    public var readHost: String?
    public var readPort: UInt16?
    /// How much longer the proxy may open new sessions to the primary, in milliseconds; 0 if there is no
    /// route or the route has expired.
    public var validForMilliseconds: Int64 = 0
    /// The number of open client connections, including those that wait for a server.
    public var sessions = 0
    /// The number of clients that are waiting for a server.
    public var held = 0
    /// The numbers of connections since the proxy started that it has accepted, has refused (by reason), and
    /// has terminated (`cut`), for example because the primary changed.
    public var accepted: UInt64 = 0
    public var refused: [RefusalKind: UInt64] = [:]
    public var cut: UInt64 = 0
    /// The number of sessions that the proxy tracks in order to move them to a new primary (`kept`), and the
    /// number of those that have no server at the moment (`moving`).
    public var kept = 0
    public var moving = 0
    /// The numbers of sessions since the proxy started that it has moved to a new primary (`moved`), and that
    /// it has terminated because they could not be moved (`ended`, by reason).
    public var moved: UInt64 = 0
    public var ended: [SessionObstacle: UInt64] = [:]
    public var bytesToServer: UInt64 = 0
    public var bytesToClient: UInt64 = 0
    /// The errno value with which the proxy has failed to accept or to open a connection in the last few
    /// seconds, for lack of descriptors, memory or local ports. It is nil if there was no such failure.
    public var shortage: Int32?
    /// The reason why new clients must wait; nil while the route to the primary is valid.
    public var holdReason: String?

    public init() {}
}

extension ProxyState {
    /// The state as `key=value` pairs for the control socket, such as "sessions=3 held=0". The reason comes
    /// last, because it may contain spaces.
    var text: String {
        var pairs = [
            ("valid_for_ms", "\(validForMilliseconds)"), ("sessions", "\(sessions)"), ("held", "\(held)"),
            ("accepted", "\(accepted)"), ("cut", "\(cut)"),
            ("bytes_to_server", "\(bytesToServer)"), ("bytes_to_client", "\(bytesToClient)"),
        ]
        for kind in RefusalKind.allCases {
            if let count = refused[kind] { pairs.append((Self.key(kind), "\(count)")) }
        }
        if kept > 0 || moved > 0 {
            pairs += [("kept", "\(kept)"), ("moving", "\(moving)"), ("moved", "\(moved)")]
        }
        for kind in SessionObstacle.allCases {
            if let count = ended[kind] { pairs.append(("ended_\(kind.rawValue)", "\(count)")) }
        }
        if let shortage { pairs.append(("shortage", "\(shortage)")) }
        if let epoch { pairs.append(("epoch", "\(epoch)")) }
        if let host { pairs.append(("host", host)) }
        if let port { pairs.append(("port", "\(port)")) }
        if let readHost { pairs.append(("read_host", readHost)) }
        if let readPort { pairs.append(("read_port", "\(readPort)")) }
        if let holdReason { pairs.append(("reason", ProxyControlMessage.shortened(holdReason))) }
        return pairs.map { "\($0)=\($1)" }.joined(separator: " ")
    }

    private static func key(_ kind: RefusalKind) -> String { "refused_\(kind.rawValue)" }

    init?(fields: KeyValueFields) {
        guard let sessions: Int = fields.number("sessions"), let held: Int = fields.number("held") else {
            return nil
        }
        self.sessions = sessions
        self.held = held
        validForMilliseconds = fields.number("valid_for_ms") ?? 0
        accepted = fields.number("accepted") ?? 0
        for kind in RefusalKind.allCases { refused[kind] = fields.number(Self.key(kind)) }
        for kind in SessionObstacle.allCases { ended[kind] = fields.number("ended_\(kind.rawValue)") }
        (kept, moving) = (fields.number("kept") ?? 0, fields.number("moving") ?? 0)
        moved = fields.number("moved") ?? 0
        cut = fields.number("cut") ?? 0
        bytesToServer = fields.number("bytes_to_server") ?? 0
        bytesToClient = fields.number("bytes_to_client") ?? 0
        shortage = fields.number("shortage")
        epoch = fields.number("epoch")
        host = fields["host"]
        port = fields.number("port")
        readHost = fields["read_host"]
        readPort = fields.number("read_port")
        holdReason = fields["reason"]
    }
}

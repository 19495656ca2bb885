/// The reasons for which the proxy refuses a client. The proxy counts its refusals by reason.
public enum RefusalKind: String, CaseIterable, Sendable {
    /// No server was available, and the client could not wait any longer.
    case noServer = "no_server"
    /// The limit on the number of clients that wait for a server (`--hold-limit`) was reached.
    case crowded
    /// The client asked for a replication connection, or logged in as the replication role.
    case replication
    /// The client sent data that is not a valid packet of the PostgreSQL protocol.
    case malformed
    /// The client did not complete its first packet in time, or too many clients had incomplete packets at
    /// once. The proxy closed the connection without an error message.
    case silent
}

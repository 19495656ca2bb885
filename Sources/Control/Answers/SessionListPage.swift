/// One page of a member's list of the client sessions on the primary. The lists are split into pages because
/// thousands of sessions do not fit into one message. The local agent fetches the pages from the other agents
/// and passes them to `matriarch sessions`, which joins them.
public struct SessionListPage: Hashable, Codable, Sendable {
    /// A client session as the primary's Postgres lists it.
    public struct Backend: Hashable, Codable, Sendable {
        public var pid: Int32
        public var user: String
        public var database: String
        public var application: String
        public var state: String
        public var usesTLS: Bool
        /// The client's address and port as Postgres sees them. The value is nil for a connection to
        /// Postgres' Unix socket.
        public var seenAs: String?

        private enum CodingKeys: String, CodingKey {
            case pid
            case user
            case database
            case application
            case state
            case usesTLS = "tls"
            case seenAs = "seen_as"
        }

        public init(
            pid: Int32, user: String, database: String, application: String, state: String, usesTLS: Bool,
            seenAs: String?
        ) {
            (self.pid, self.user, self.database, self.application) = (pid, user, database, application)
            (self.state, self.usesTLS, self.seenAs) = (state, usesTLS, seenAs)
        }
    }

    /// A client session as the proxy lists it that holds the session's connection to Postgres.
    public struct ProxyClientEntry: Hashable, Codable, Sendable {
        public var seenAs: String
        /// The client's real address and port. The value is nil if the client connected to a proxy's Unix
        /// socket.
        public var address: String?
        /// The name of the node that the client connected to.
        public var node: String

        private enum CodingKeys: String, CodingKey {
            case seenAs = "seen_as"
            case address
            case node
        }

        public init(seenAs: String, address: String?, node: String) {
            (self.seenAs, self.address, self.node) = (seenAs, address, node)
        }
    }

    public var node: String
    public var backends: [Backend] = []
    public var clients: [ProxyClientEntry] = []
    /// The cursor with which to request the next page, or nil if this is the last page.
    public var next: String?
    /// The reason why the member could not list its sessions, or nil if the listing succeeded.
    public var failure: String?
    /// The address of a member that failed to list its proxy's clients; nil otherwise. Sessions that reach
    /// Postgres from this address may have come through that proxy.
    public var host: String?
    /// Whether this page belongs to the second listing of the backends. The backends are listed twice: once
    /// before the proxies are asked for their clients, and once afterwards.
    public var isSecondLook = false

    private enum CodingKeys: String, CodingKey {
        case node
        case backends
        case clients
        case next
        case failure
        case host
        case isSecondLook = "second_look"
    }

    public init(node: String, failure: String? = nil) { (self.node, self.failure) = (node, failure) }
}

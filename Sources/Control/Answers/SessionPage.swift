/// A part of what one member knows of the primary's sessions. Agents fetch these from each other, and hand
/// them to `matriarch sessions`, which joins them: thousands of sessions fit into no single message.
public struct SessionPage: Hashable, Codable, Sendable {
    /// A session as Postgres lists it.
    public struct Backend: Hashable, Codable, Sendable {
        public var pid: Int32
        public var user: String
        public var database: String
        public var application: String
        public var state: String
        public var usesTLS: Bool
        /// The client's address and port as Postgres sees them; nil on its unix socket.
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

    /// A session as the proxy knows it that is connected to Postgres.
    public struct Client: Hashable, Codable, Sendable {
        public var seenAs: String
        /// The true address and port; nil on a proxy's unix socket.
        public var address: String?
        /// The node that the client connected to.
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
    public var clients: [Client] = []
    /// Where the next page begins; nil on the last.
    public var next: String?
    /// Why the member has no list.
    public var failure: String?
    /// With a failure: the member's address, from which its proxy's sessions come.
    public var host: String?
    /// The backends were read after the proxies had answered.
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

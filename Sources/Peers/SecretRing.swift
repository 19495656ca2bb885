/// The cluster secrets that connections between agents may use during and after a rotation, and the peers for
/// which each secret is valid (peers: Rotation of the secret).
public struct SecretRing: Equatable, Sendable {
    /// The current secret, which is accepted from any peer.
    public var current: ClusterSecret
    /// The previous secret, which is accepted only from the members in `behind`. It is nil if no rotation is
    /// in progress.
    public var former: ClusterSecret?
    /// The names of the members that may not have received the current secret yet.
    public var behind: Set<String> = []
    /// The ID of each member's state directory (its instance), keyed by member name.
    public var members: [String: String] = [:]
    /// The public identifiers (`ClusterSecret.keyIdentity`) of the secrets that rotations have replaced.
    public var retired: [String] = []
    /// The path of the file in which this node stores the current secret. When a peer with a replaced secret
    /// is refused, the error message tells the operator to copy this file.
    public var file: String

    public init(current: ClusterSecret, file: String) {
        self.current = current
        self.file = file
    }

    func isMember(_ peer: PeerIdentity) -> Bool { members[peer.name] == peer.instance }

    func accepts(_ secret: ClusterSecret, from peer: PeerIdentity) -> Bool {
        secret == current || (secret == former && behind.contains(peer.name) && isMember(peer))
    }
}

/// The secrets that links are made with, and for whom each is valid (peers: Rotation of the secret).
public struct SecretRing: Equatable, Sendable {
    /// Valid for anybody.
    public var current: ClusterSecret
    /// Valid for the members in `behind` only.
    public var former: ClusterSecret?
    /// The names of the members that may lack `current`.
    public var behind: Set<String> = []
    /// The instance of each member, by its name.
    public var members: [String: String] = [:]
    /// The key identities of the secrets that rotations have replaced.
    public var retired: [String] = []
    /// Where this node keeps `current`. A peer with a replaced secret is told to copy it.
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

public import Consensus

/// The revoked certificate key of a member that an operator has removed from the cluster (protocol:
/// Revocation).
///
/// The key is revoked only for that member's name. Several members may share one key, and removing one of
/// them must not lock out the others.
struct RevokedKey: Hashable, Codable, Sendable {
    var member: MemberID
    var instance: StateDirectoryID
    var fingerprint: String

    /// The maximum number of revoked keys that the cluster remembers. Beyond this number, the oldest entries
    /// are dropped.
    static let limit = 128
}

extension ClusterDocument {
    /// Returns a copy of the cluster document in which the member's certificate key is revoked, if the member
    /// has a key. The revocation takes effect only when the member has left the cluster, because the member
    /// must be able to communicate until it has given up its vote.
    func revokingKey(of id: MemberID) -> ClusterDocument {
        guard let member = member(id), let fingerprint = member.keyFingerprint else { return self }
        let key = RevokedKey(member: id, instance: member.instance, fingerprint: fingerprint)
        var next = self
        next.revokedKeys = Array((revokedKeys + [key]).suffix(RevokedKey.limit))
        return next
    }

    /// Returns a copy of the cluster document in which the member's pending removal and the revocation of its
    /// key are cancelled. This is used when the cluster turns out to need the member.
    func keeping(_ id: MemberID) -> ClusterDocument {
        var next = changing(id) { $0.isLeaving = false }
        next.revokedKeys.removeAll { $0.member == id && $0.instance == instance(of: id) }
        return next
    }

    /// Returns whether messages from the member name `id` must be rejected if they are sent with the
    /// certificate key that has this fingerprint.
    public func isRevoked(_ fingerprint: String, of id: MemberID) -> Bool {
        revokedKeys.contains { key in
            key.member == id && key.fingerprint == fingerprint && instance(of: id) != key.instance
        }
    }
}

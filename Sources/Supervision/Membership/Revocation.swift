public import Consensus

/// The key of a certificate whose member an operator has removed (protocol: Revocation).
///
/// The member's name is part of the entry: where members share one key, removing one must not lock out all.
struct RevokedKey: Hashable, Codable, Sendable {
    var member: MemberID
    var instance: Instance
    var fingerprint: String

    /// The oldest are forgotten beyond this.
    static let limit = 128
}

extension ClusterDocument {
    /// The document with the member's key revoked, if it has one. The revocation takes effect only once the
    /// member has left, because it must first give up its vote.
    func revokingKey(of id: MemberID) -> ClusterDocument {
        guard let member = member(id), let fingerprint = member.keyFingerprint else { return self }
        let key = RevokedKey(member: id, instance: member.instance, fingerprint: fingerprint)
        var next = self
        next.revokedKeys = Array((revokedKeys + [key]).suffix(RevokedKey.limit))
        return next
    }

    /// The document with the member's removal cancelled, because the member is needed after all.
    func keeping(_ id: MemberID) -> ClusterDocument {
        var next = changing(id) { $0.isLeaving = false }
        next.revokedKeys.removeAll { $0.member == id && $0.instance == instance(of: id) }
        return next
    }

    /// Whether messages under this name with this key must be rejected.
    public func isRevoked(_ fingerprint: String, of id: MemberID) -> Bool {
        revokedKeys.contains { key in
            key.member == id && key.fingerprint == fingerprint && instance(of: id) != key.instance
        }
    }
}

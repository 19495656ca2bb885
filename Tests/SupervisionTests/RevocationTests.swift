import Consensus
import Testing

@testable import Supervision

/// From when to when a key counts as revoked (protocol: Revocation).
@Suite struct RevocationTests {
    /// All three show one key, and an operator has asked that c, which has no vote, be removed.
    private let leaving: ClusterDocument

    init() {
        var document = Founders.document((["a", "b", "c"] as [MemberID]).map(Founders.member))
        document.voters = Voters(["a"])
        for index in document.members.indices { document.members[index].keyFingerprint = "key" }
        leaving = document.revokingKey(of: "c")
    }

    @Test func itCountsOnceTheMemberHasLeftAndForThatNameOnly() {
        #expect(!leaving.isRevoked("key", of: "c"))
        #expect(leaving.removing("c").isRevoked("key", of: "c"))
        #expect(!leaving.removing("c").isRevoked("key", of: "b"))
    }

    @Test func itOutlastsANewMemberOfTheName() {
        var new = Founders.member("c")
        (new.instance, new.keyFingerprint) = ("another", "new key")
        let document = leaving.removing("c").admitting(new)
        #expect(document.isRevoked("key", of: "c") && !document.isRevoked("new key", of: "c"))
    }

    @Test func whoIsKeptAfterAllKeepsItsKey() { #expect(leaving.keeping("c").revokedKeys.isEmpty) }
}

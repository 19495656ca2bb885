import Consensus

// This file changes the cluster's access rules (pg_hba.conf) in two steps (docs/internals/access.md: A change
// of rules).
//
// A proxy can connect to Postgres from an *alias*: a substitute address that tells Postgres which rules apply
// to the real client. Without an alias, Postgres sees the address of the proxy's machine, and the client
// could bypass rules on addresses. The proxies therefore start to use aliases before any member gets rules
// that depend on addresses, and stop only when no member has such rules any more.

/// A record that the access rules or the `tls` setting are in the middle of a change. During the change, the
/// current rules are marked `dependsOnAddress` although they do not depend on addresses. The mark only makes
/// the proxies pass each client's address to Postgres.
struct AccessRuleTransition: Hashable, Codable, Sendable {
    /// The revision of the security configuration for which this record is valid. A leader that runs
    /// Matriarch 0.3 may change the rules without removing the record, so the record is ignored at any other
    /// revision.
    var revision: Int
    /// The new rules, which depend on client addresses and take effect once the proxies pass those addresses
    /// to Postgres. Nil if no rules are waiting.
    var next: AccessPolicy?
}

extension AccessPolicy {
    /// A placeholder policy for a cluster that has no access rules. It allows the same logins as having no
    /// rules, but can carry the mark `dependsOnAddress`.
    fileprivate static let standIn = AccessPolicy(
        rules: """
            # These lines stand for no rules while the proxies change their path.
            local  all  all       scram-sha-256
            host   all  all  all  scram-sha-256

            """, ident: "", dependsOnAddress: true)

    /// Returns a policy that allows the same logins as `policy`, but is marked `dependsOnAddress`. The mark
    /// makes the proxies of every Matriarch release pass each client's address to Postgres.
    static func aliased(_ policy: AccessPolicy?) -> AccessPolicy {
        policy.map { AccessPolicy(rules: $0.rules, ident: $0.ident, dependsOnAddress: true) } ?? standIn
    }
}

extension ClusterDocument {
    var passage: AccessRuleTransition? {
        guard let security else { return nil }
        if let accessPassage, accessPassage.revision == security.revision { return accessPassage }
        return security.access == .standIn ? AccessRuleTransition(revision: security.revision) : nil
    }

    /// The access rules that the operator requested most recently, even if they are not in effect yet. Nil if
    /// the operator wants the default rules.
    public var wantedAccess: AccessPolicy? {
        guard let passage else { return security?.access }
        if let next = passage.next { return next }
        guard let present = security?.access, present != .standIn else { return nil }
        return AccessPolicy(rules: present.rules, ident: present.ident, dependsOnAddress: false)
    }

    /// The addresses of the members whose proxies may not be passing client addresses to Postgres yet.
    /// Postgres must refuse all clients from these addresses, because those clients could bypass the rules on
    /// addresses.
    var unaliasedAddresses: [String] {
        guard security?.access?.dependsOnAddress == true else { return [] }
        return unaliased.compactMap { member($0)?.address }
    }

    /// Begins to change the access rules to `wanted`. The change is complete at once, unless the proxies must
    /// start or stop passing client addresses to Postgres. In that case this function records an
    /// `AccessRuleTransition`, and the leader completes the change later.
    mutating func begin(access wanted: AccessPolicy?, freshKey: String) {
        let isAliased = security?.access?.dependsOnAddress == true
        if wanted?.dependsOnAddress == true, !isAliased || passage != nil {
            return pass(under: security?.access, to: wanted, freshKey: freshKey)
        }
        if wanted?.dependsOnAddress != true, isAliased { return pass(under: wanted) }
        accessPassage = nil
        secure(freshKey: freshKey) { $0.access = wanted }
    }

    fileprivate mutating func pass(
        under policy: AccessPolicy?, to next: AccessPolicy? = nil, freshKey: String = ""
    ) {
        secure(freshKey: freshKey) { $0.access = .aliased(policy) }
        accessPassage = AccessRuleTransition(revision: security?.revision ?? 0, next: next)
    }

    fileprivate mutating func endPassage(unaliased members: [MemberID]) {
        let wanted = wantedAccess
        (accessPassage, unaliased) = (nil, members)
        secure { $0.access = wanted }
    }
}

extension Rule {
    static let beginAliases = primaryChange(
        "begin-aliases",
        why: "To prepare a change of the tls setting, the leader makes the proxies pass each client's "
            + "IP address to Postgres.",
        { $0.needsAliasesForTLS }
    ) { document, _ in
        document.pass(under: document.security?.access)
        return "the tls setting is being changed. Until that is complete, the proxies pass each "
            + "client's IP address to Postgres. Your access rules do not change"
    }

    static let enforceAddresses = primaryChange(
        "enforce-addresses",
        why: "The leader now puts the new access rules into effect. They had to wait for the proxies "
            + "to pass on client IP addresses.",
        { $0.unaliasedAfterWaiting }
    ) { document, members in
        document.endPassage(unaliased: members)
        let text = "the new access rules are now in effect"
        guard !members.isEmpty else { return text }
        let names = members.map(\.name).joined(separator: ", ")
        return "\(text). \(names) did not confirm the change, so clients of the proxy there could "
            + "bypass the rules on IP addresses. Postgres therefore refuses clients "
            + "from the machine of \(names) until matriarchd on that machine is reachable again"
    }

    static let noteAliases = primaryChange(
        "note-aliases",
        why: "The leader unblocks clients from a member's machine, because that member has "
            + "the new access rules now, or was removed.",
        { $0.nextUnaliased }
    ) { document, members in
        let back = document.unaliased.filter { !members.contains($0) }
        document.unaliased = members
        return "Postgres no longer refuses all clients from the machine of "
            + "\(back.map(\.name).joined(separator: ", ")), as it did after the access rules changed. "
            + "The normal access rules apply to them again"
    }

    static let endAliases = primaryChange(
        "end-aliases",
        why: "The leader tells the proxies to stop passing client IP addresses to Postgres, because no "
            + "access rule needs them now.",
        { $0.areAliasesNeedless }
    ) { document, _ in
        document.endPassage(unaliased: [])
        return "the proxies stop passing the clients' IP addresses to Postgres, because no access rule "
            + "needs them any more"
    }
}

extension Node {
    private var isTLSChanging: Bool { view.security.map { $0.tls.next(towards: $0.wantsTLS) != nil } == true }

    fileprivate var needsAliasesForTLS: Void? {
        view.security?.access?.dependsOnAddress == false && isTLSChanging && !switchover.isRunning ? () : nil
    }

    /// The members whose proxies may still hide client addresses from Postgres, because these members have
    /// not stored the first step of the rule change. Nil if no new rules are waiting, or while the leader
    /// still waits for these members, which it does for up to two lease durations.
    ///
    /// An agent reconfigures its proxy at the moment when it accepts the Raft entry, so storing the entry
    /// counts as confirmation. After the wait, the proxy of an unreachable member no longer has a valid route
    /// to Postgres. That protects members that run Matriarch 0.3, which do not block the addresses of
    /// unconfirmed members.
    fileprivate var unaliasedAfterWaiting: [MemberID]? {
        guard let since = leadership?.passageSince, let document, document.passage?.next != nil,
            !switchover.isRunning
        else { return nil }
        let members = document.members.map(\.id).filter { $0 != me && !raft.holdsNewest($0) }
        return members.isEmpty || now - since >= raft.timings.lease * 2 ? members : nil
    }

    fileprivate var nextUnaliased: [MemberID]? {
        guard let document, !document.unaliased.isEmpty, !switchover.isRunning else { return nil }
        let members = document.unaliased.filter { document.member($0) != nil && !raft.holdsNewest($0) }
        return members == document.unaliased ? nil : members
    }

    fileprivate var areAliasesNeedless: Void? {
        guard view.security?.access != nil, let document, let passage = document.passage, passage.next == nil,
            !isTLSChanging, !switchover.isRunning
        else { return nil }
        return document.members.allSatisfy {
            $0.kind == .witness || hasAppliedSecurityRevision(passage.revision, $0.id)
        }
            ? () : nil
    }
}

import Consensus

// Postgres takes a client that a proxy brings without an alias for the proxy's machine. So the proxies use
// aliases before any member gets rules that depend on addresses, and until no member has them any more
// (docs/internals/access.md: A change of rules).

/// Says that the document's rules are marked `dependsOnAddress` only so that the proxies use aliases.
struct AccessPassage: Hashable, Codable, Sendable {
    /// A leader of release 0.3 may change the rules and keep this record, so it holds for one revision.
    var revision: Int
    /// Rules that depend on addresses, and wait for the proxies.
    var next: AccessPolicy?
}

extension AccessPolicy {
    /// Allows what a cluster without rules allows.
    fileprivate static let standIn = AccessPolicy(
        rules: """
            # These lines stand for no rules while the proxies change their path.
            local  all  all       scram-sha-256
            host   all  all  all  scram-sha-256

            """, ident: "", dependsOnAddress: true)

    /// A policy that decides as this one does, and makes the proxies of every release use aliases.
    static func aliased(_ policy: AccessPolicy?) -> AccessPolicy {
        policy.map { AccessPolicy(rules: $0.rules, ident: $0.ident, dependsOnAddress: true) } ?? standIn
    }
}

extension ClusterDocument {
    var passage: AccessPassage? {
        guard let security else { return nil }
        if let accessPassage, accessPassage.revision == security.revision { return accessPassage }
        return security.access == .standIn ? AccessPassage(revision: security.revision) : nil
    }

    /// The rules that the operator has asked for last.
    public var wantedAccess: AccessPolicy? {
        guard let passage else { return security?.access }
        if let next = passage.next { return next }
        guard let present = security?.access, present != .standIn else { return nil }
        return AccessPolicy(rules: present.rules, ident: present.ident, dependsOnAddress: false)
    }

    /// The addresses from which Postgres must take no client.
    var unaliasedAddresses: [String] {
        guard security?.access?.dependsOnAddress == true else { return [] }
        return unaliased.compactMap { member($0)?.address }
    }

    /// Takes the first step towards these rules, which is the only one unless the proxies' path changes.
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
        accessPassage = AccessPassage(revision: security?.revision ?? 0, next: next)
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

    /// The members that have not accepted the passage; nil while they are waited for. An agent changes its
    /// proxy's path in the step in which it accepts a document. The route of one that is away has expired
    /// after the wait, which matters to members of release 0.3: they refuse no address.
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
        return document.members.allSatisfy { $0.kind == .witness || hasTaken(passage.revision, $0.id) }
            ? () : nil
    }
}

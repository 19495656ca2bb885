internal import Config
public import Supervision

/// The operator's access rules (pg_hba.conf) and user name maps (pg_ident.conf) in parsed form. Parsing runs
/// all checks that need no Postgres server.
package struct ParsedAccessRules {
    package var rules: [HBARule] = []
    var maps: [AccessLine] = []

    /// Creates an empty set of rules, under which no client may log in.
    package init() {}

    package init(rules text: String, ident: String) throws(AccessError) {
        if text.utf8.count + ident.utf8.count > AccessPolicy.mostBytes {
            throw AccessError(
                "access rules and user name maps may take at most \(AccessPolicy.mostBytes) bytes together"
            )
        }
        rules = try HBARule.all(in: text)
        for rule in rules {
            if let reason = Self.refusal(to: rule) { throw AccessError(line: rule.line.number, reason) }
        }
        if Set(rules.compactMap(\.hostName)).count > HostAddressCache.mostNames {
            throw AccessError(
                "rules may have at most \(HostAddressCache.mostNames) host "
                    + "names: use network addresses instead"
            )
        }
        if rules.isEmpty {
            throw AccessError(
                "the file contains no access rule. To restore the default rules, run `matriarch "
                    + "access reset`. To refuse all clients, write the rule `host all all all reject`")
        }
        do { maps = try AccessLine.all(in: ident).filter { !$0.fields.isEmpty } } catch {
            throw error.inIdent
        }
        for map in maps {
            if let reason = Self.refusal(toMap: map) { throw AccessError(line: map.number, reason).inIdent }
        }
    }

    package init(_ policy: AccessPolicy) throws(AccessError) {
        try self.init(rules: policy.rules, ident: policy.ident)
    }

    private static let unread =
        "this line reads names from a file (@file), which only `matriarch access "
        + "set` can load"

    package static func refusal(to rule: HBARule) -> String? {
        if rule.line.fields.joined().contains(where: { $0.file != nil }) { return unread }
        if let hidden = rule.options.first(where: { $0.setting == AccessFileToken.mask }) {
            return
                "this line can't be used, because the secret in \(hidden.name) is masked with "
                + "asterisks. To get the rules with the real secret, run `matriarch access show` as "
                + "root"
        }
        if let name = rule.hostName, name.hasPrefix(".") {
            return
                "the domain suffix \"\(name)\" is not supported, because behind a proxy Postgres can't "
                + "look up a client's host name. Write full host names, or a network such as "
                + "10.1.0.0/16"
        }
        if let name = rule.hostName, !Config.PeerAddress.isHost(name) {
            return "\"\(name)\" is neither a host name nor an address such as 10.1.2.3/32"
        }
        if case .network(let network) = rule.address, ClientAddressClasses.range.contains(network) {
            return "\(ClientAddressClasses.range) is reserved for the proxy: write the clients' own addresses"
        }
        return nil
    }

    private static func refusal(toMap line: AccessLine) -> String? {
        guard line.fields.count == 3, line.fields.allSatisfy({ $0.count == 1 }) else {
            return "a line of a user name map must have the form MAP SYSTEM-USER ROLE: put a name with "
                + "spaces or commas in double quotes"
        }
        if line.fields.joined().contains(where: { $0.file != nil }) { return unread }
        let name = line.fields[0][0].value
        return AccessFileGenerator.ownMaps.contains(name)
            ? "the map \(name) is reserved for Matriarch's agents: choose another name" : nil
    }

    /// Throws if the rules or maps use syntax that needs PostgreSQL 16, such as regular expressions, and
    /// `version` is older. Older versions silently treat that syntax as plain names, so a `reject` rule would
    /// match nobody.
    package func check(on version: PostgresVersion) throws(AccessError) {
        guard version.major < 16 else { return }
        let need = "needs PostgreSQL 16, but this server has version \(version.major). List the names instead"
        if let rule = rules.first(where: { ($0.databases + $0.users).contains { $0.pattern != nil } }) {
            throw AccessError(line: rule.line.number, "a regular expression \(need)")
        }
        for map in maps {
            let role = map.fields[2][0]
            guard role.pattern != nil || role.group != nil || role.isKeyword("all") else { continue }
            throw AccessError(
                line: map.number, "`all`, a group or a regular expression in the role field \(need)"
            )
            .inIdent
        }
    }

    /// Whether the outcome of a login can depend on the client's address. It is false if all TCP clients,
    /// IPv4 and IPv6, are matched against the same rules in the same order.
    package var dependsOnAddress: Bool {
        let remote = rules.filter { $0.kind != .local }
        let own = ResolvedNetworks()
        let isNarrow = { (rule: HBARule) in rule.networks(own).first?.length != 0 || rule.method == "ident" }
        if remote.contains(where: isNarrow) { return true }
        let families = IPNetwork.everywhere.map { family in
            remote.filter { $0.networks(own).contains(family) }.map {
                $0.text(from: ClientAddressClasses.range)
            }
        }
        return families[0] != families[1]
    }

    /// The start of the comment that records, on each generated line, the number of the operator's original
    /// line.
    static let originMark = " line "

    var hbaLines: [String] { rules.map { Self.marked(AccessLine.text(of: $0.line.fields), $0.line) } }
    var identLines: [String] { maps.map { Self.marked(AccessLine.text(of: $0.fields), $0) } }

    /// Appends a comment with the line number of `origin` to `text`. The comment also prevents a trailing
    /// backslash in `text` from acting as a line continuation.
    static func marked(_ text: String, _ origin: AccessLine) -> String {
        "\(text)  #\(originMark)\(origin.number)"
    }

    /// Returns the number of the operator's line from which `line` was generated, or nil if `line` is one of
    /// the agent's own lines.
    static func origin(of line: AccessLine) -> Int? {
        line.comment.flatMap { $0.hasPrefix(originMark) ? Int($0.dropFirst(originMark.count)) : nil }
    }
}

extension AccessPolicy {
    /// Creates a policy from the given texts, after running all checks that need no Postgres server. The line
    /// number in a thrown error refers to these texts, and `AccessFile.locate` maps it to the operator's
    /// file.
    public static func checked(rules: String, ident: String) throws(AccessError) -> AccessPolicy {
        let parsed = try ParsedAccessRules(rules: rules, ident: ident)
        return AccessPolicy(rules: rules, ident: ident, dependsOnAddress: parsed.dependsOnAddress)
    }

    /// Whether some client may log in over TCP without encryption. It is true, as a precaution, if the rules
    /// cannot be parsed.
    public var allowsClearText: Bool {
        guard let rules = try? HBARule.all(in: rules) else { return true }
        let isForAll = { (rule: HBARule) in
            rule.address == .all
                && [rule.databases, rule.users].allSatisfy { $0.contains { $0.isKeyword("all") } }
        }
        return rules.first { $0.kind.matches(tls: false) && (!$0.isReject || isForAll($0)) }?.isReject
            == false
    }

    /// Returns pg_hba.conf rules that allow the same logins as a cluster in which no rules are set.
    ///
    /// - Parameter peerRole: The role that logs in over the Unix socket by peer authentication, if any.
    public static func defaultRules(peerRole: String? = nil) -> String {
        """
        # No rules are set: every role with a password may log in from anywhere.
        \(peerRole.map { "local  all  \"\($0)\"  peer\n" } ?? "")local  all  all       scram-sha-256
        host   all  all  all  scram-sha-256

        """
    }

    /// Returns the text of rules or maps with all secrets masked, so that any user may see it. Comments are
    /// removed too, because a commented-out rule still contains its password. Line numbers are preserved.
    public static func redactedText(_ text: String) throws(AccessError) -> String {
        try AccessLine.all(in: text).map { $0.redactedText + String(repeating: "\n", count: $0.source.count) }
            .joined()
    }
}

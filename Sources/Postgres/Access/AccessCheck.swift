internal import Platform
public import Supervision

/// A hypothetical login, for which `matriarch access check` reports whether the access rules allow it.
public struct AccessCheckRequest: Sendable {
    let user: String
    /// The name of the database. It is nil for a physical replication connection.
    let database: String?
    /// The client's IP address. It is nil for a connection over Postgres's Unix socket.
    let address: IPNetwork?
    let tls: Bool

    /// Creates the login from the command's arguments. As in pg_hba.conf, the database `replication` means
    /// physical replication, and the address `local` means the Unix socket.
    ///
    /// - Returns: Nil if `address` is neither a numeric IP address nor `local`.
    public init?(user: String, database: String, address: String, tls: Bool) {
        self.address = IPNetwork(address: address)?.unmapped
        guard self.address != nil || address == "local" else { return nil }
        // Postgres truncates the user and database names of a login to 63 bytes.
        let cut = { (name: String) in String(decoding: name.utf8.prefix(63), as: UTF8.self) }
        (self.user, self.database, self.tls) = (
            cut(user), database == "replication" ? nil : cut(database), tls
        )
    }
}

/// The result of `matriarch access check`: whether a login is allowed, and which pg_hba.conf line decides
/// that. The result contains no secret. Users' scripts rely on the JSON keys, so the keys must not change.
public struct AccessDecision: Hashable, Codable, Sendable {
    public var allowed = false
    /// The number of the matching line in the output of `matriarch access show`. It is nil if no line
    /// matches, or if the matching line is one that the agent generates itself.
    public var line: Int?
    public var text: String?
    public var method: String?
    public var remark: String?
}

extension PostgresInstance {
    /// Evaluates the login in `question` against this member's generated pg_hba.conf. This call blocks, so it
    /// must not run on the agent's control thread.
    ///
    /// - Parameter members: The addresses of the members that run no Postgres, keyed by member name.
    public func decision(
        on question: AccessCheckRequest, _ policy: AccessPolicy?, withoutData members: [String: String] = [:]
    ) throws -> AccessDecision {
        var decision = try plainDecision(on: question, policy)
        guard policy?.dependsOnAddress == true, !members.isEmpty else { return decision }
        let remarks = try [decision.remark].compactMap(\.self) + exceptions(to: decision, question, members)
        decision.remark = remarks.isEmpty ? nil : remarks.joined(separator: "; ")
        return decision
    }

    /// Returns a remark for each member without Postgres on which a different line would decide the login.
    /// The result can differ because a local client of such a member is matched by two addresses: its
    /// loopback address and the member's own address.
    private func exceptions(
        to decision: AccessDecision, _ question: AccessCheckRequest, _ members: [String: String]
    ) throws -> [String] {
        guard let address = question.address else { return [] }
        let rules = try HBARule.all(in: try Files.readText(AccessFileGenerator.hbaFile(self)))
        let classes = try Files.readText(LocalClientAliases.file(self))
        let matcher = try AccessMatcher(self, until: .after(.seconds(3)))
        let own = ResolvedNetworks(named: HostAddressCache.lastWritten(for: self))
        var remarks: [String] = []
        for (member, host) in members.sorted(by: { $0.key < $1.key }) {
            let isMachine = own.addresses(ofMemberAt: host).contains(address)
            for client in isMachine ? IPNetwork.localhost : [address] {
                guard let alias = LocalClientAliases.alias(of: client, on: member, in: classes) else {
                    continue
                }
                let rule = try matcher.firstRule(
                    of: rules, user: question.user, database: question.database, address: alias,
                    tls: question.tls)
                let line = rule.flatMap { ParsedAccessRules.origin(of: $0.line) }
                guard line != decision.line else { continue }
                let verdict = rule?.isReject == false ? "allowed" : "refused"
                let cause = line.map { " by line \($0) (\(rule?.method ?? ""))" } ?? ""
                remarks.append(
                    "on \(member), which has a proxy but no Postgres, the result differs. There, a "
                        + "client from \(client.host) is \(verdict)\(cause)")
            }
        }
        return remarks
    }

    private func plainDecision(on question: AccessCheckRequest, _ policy: AccessPolicy?) throws
        -> AccessDecision
    {
        let generated = try Files.readText(AccessFileGenerator.hbaFile(self))
        let rule = try AccessMatcher(self, until: .after(.seconds(3))).firstRule(
            of: try HBARule.all(in: generated), user: question.user, database: question.database,
            address: question.address, tls: question.tls)
        guard let rule else { return AccessDecision(remark: AccessFileGenerator.failure(in: generated)) }
        let number = ParsedAccessRules.origin(of: rule.line)
        let written = try AccessLine.all(in: policy?.rules ?? "").first {
            $0.number == number && $0.fields == rule.line.fields
        }
        let isDirectOnly =
            question.address != nil && !rule.isReject
            && (rule.method == "ident" || (policy != nil && number == nil))
        return AccessDecision(
            allowed: !rule.isReject, line: number, text: (written ?? rule.line).redactedText,
            method: rule.method,
            remark: isDirectOnly
                ? "this applies only to direct connections to port \(port), not to those through a proxy"
                : nil)
    }

    /// Returns the contents of the generated pg_hba.conf and pg_ident.conf. Secrets in the rules are masked
    /// unless `showsSecrets` is true.
    public func effectiveAccess(showsSecrets: Bool) throws -> (rules: String, ident: String) {
        let rules = try Files.readText(AccessFileGenerator.hbaFile(self))
        let ident = try Files.readText(AccessFileGenerator.identFile(self))
        if showsSecrets { return (rules, ident) }
        // Comments are kept, because the agent wrote all comments in this file and they contain no secrets.
        let masked = try AccessLine.all(in: rules).map { line in
            line.redactedText + (line.comment.map { (line.fields.isEmpty ? "#" : "  #") + $0 } ?? "")
        }
        return (AccessFileGenerator.text(masked), ident)
    }
}

internal import Platform
public import Supervision

/// A login that `matriarch access check` asks about.
public struct AccessQuestion: Sendable {
    let user: String
    /// Nil for physical replication.
    let database: String?
    /// Nil for the Unix socket of Postgres.
    let address: IPNetwork?
    let tls: Bool

    /// The database `replication` and the address `local` mean what they mean in pg_hba.conf.
    ///
    /// - Returns: nil when the address is not one.
    public init?(user: String, database: String, address: String, tls: Bool) {
        self.address = IPNetwork(address: address)?.unmapped
        guard self.address != nil || address == "local" else { return nil }
        // Postgres cuts the names in a login to this length.
        let cut = { (name: String) in String(decoding: name.utf8.prefix(63), as: UTF8.self) }
        (self.user, self.database, self.tls) = (
            cut(user), database == "replication" ? nil : cut(database), tls
        )
    }
}

/// The line that decides on a login. It holds no secret. Scripts rely on the keys.
public struct AccessDecision: Hashable, Codable, Sendable {
    public var allowed = false
    /// Its number in `matriarch access show`; nil for a line of the agents, and when none matches.
    public var line: Int?
    public var text: String?
    public var method: String?
    public var remark: String?
}

extension PostgresInstance {
    /// Applies the generated pg_hba. This call waits, and must not run on the control thread.
    ///
    /// - Parameter members: the addresses of the members without data, by their names.
    public func decision(
        on question: AccessQuestion, _ policy: AccessPolicy?, withoutData members: [String: String] = [:]
    ) throws -> AccessDecision {
        var decision = try plainDecision(on: question, policy)
        guard policy?.dependsOnAddress == true, !members.isEmpty else { return decision }
        let remarks = try [decision.remark].compactMap(\.self) + exceptions(to: decision, question, members)
        decision.remark = remarks.isEmpty ? nil : remarks.joined(separator: "; ")
        return decision
    }

    /// Says where another line decides for a local client of a member without data, which has both a
    /// loopback address and its machine's.
    private func exceptions(
        to decision: AccessDecision, _ question: AccessQuestion, _ members: [String: String]
    ) throws -> [String] {
        guard let address = question.address else { return [] }
        let rules = try HBARule.all(in: try Files.readText(AccessRules.hbaFile(self)))
        let classes = try Files.readText(LoopbackClasses.file(self))
        let matcher = try AccessMatcher(self, until: .after(.seconds(3)))
        let own = OwnNetworks(named: HostAddresses.lastWritten(for: self))
        var remarks: [String] = []
        for (member, host) in members.sorted(by: { $0.key < $1.key }) {
            let isMachine = own.addresses(ofMemberAt: host).contains(address)
            for client in isMachine ? IPNetwork.localhost : [address] {
                guard let alias = LoopbackClasses.alias(of: client, on: member, in: classes) else { continue }
                let rule = try matcher.firstRule(
                    of: rules, user: question.user, database: question.database, address: alias,
                    tls: question.tls)
                let line = rule.flatMap { ClientRules.origin(of: $0.line) }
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

    private func plainDecision(on question: AccessQuestion, _ policy: AccessPolicy?) throws -> AccessDecision
    {
        let generated = try Files.readText(AccessRules.hbaFile(self))
        let rule = try AccessMatcher(self, until: .after(.seconds(3))).firstRule(
            of: try HBARule.all(in: generated), user: question.user, database: question.database,
            address: question.address, tls: question.tls)
        guard let rule else { return AccessDecision(remark: AccessRules.failure(in: generated)) }
        let number = ClientRules.origin(of: rule.line)
        let written = try AccessLine.all(in: policy?.rules ?? "").first {
            $0.number == number && $0.fields == rule.line.fields
        }
        let isDirectOnly =
            question.address != nil && !rule.isReject
            && (rule.method == "ident" || (policy != nil && number == nil))
        return AccessDecision(
            allowed: !rule.isReject, line: number, text: (written ?? rule.line).forEverybody,
            method: rule.method,
            remark: isDirectOnly
                ? "this applies only to direct connections to port \(port), not to those through a proxy"
                : nil)
    }

    /// The generated pg_hba and pg_ident.
    public func effectiveAccess(showsSecrets: Bool) throws -> (rules: String, ident: String) {
        let rules = try Files.readText(AccessRules.hbaFile(self))
        let ident = try Files.readText(AccessRules.identFile(self))
        if showsSecrets { return (rules, ident) }
        // The comments are the agent's own.
        let masked = try AccessLine.all(in: rules).map { line in
            line.forEverybody + (line.comment.map { (line.fields.isEmpty ? "#" : "  #") + $0 } ?? "")
        }
        return (AccessRules.text(masked), ident)
    }
}

package import Platform

/// Matches logins against pg_hba.conf rules in the same way as Postgres. The matcher queries the local
/// Postgres about role membership and regular expressions, but only when a rule uses them.
package final class AccessMatcher {
    private let instance: PostgresInstance
    private var own: ResolvedNetworks
    private let deadline: Deadline
    private var session: Connection?
    private var groups: [String: [String]] = [:]

    package init(_ instance: PostgresInstance, until deadline: Deadline) throws {
        (self.instance, self.deadline) = (instance, deadline)
        own = try ResolvedNetworks.read()
    }

    package func query(_ statement: String, _ values: [String?] = []) throws -> Connection.Rows {
        let session = try session ?? instance.openSession(until: deadline)
        self.session = session
        return try session.query(statement, values, until: deadline)
    }

    /// Returns the first rule that matches the given login, or nil if no rule matches.
    ///
    /// - Parameters:
    ///   - database: The name of the database, or nil for physical replication.
    ///   - address: The client's address, or nil for a connection over the Unix socket.
    package func firstRule(
        of rules: [HBARule], user: String, database: String?, address: IPNetwork?, tls: Bool
    ) throws -> HBARule? {
        own.resolve(rules)
        return try rules.first { rule in
            let isFromThere =
                address.map { address in
                    rule.kind.matches(tls: tls) && rule.networks(own).contains { $0.contains(address) }
                } ?? (rule.kind == .local)
            return try isFromThere && matches(rule, database: database, of: user) && matches(rule, user: user)
        }
    }

    private func matches(_ rule: HBARule, database: String?, of user: String) throws -> Bool {
        try rule.databases.contains { word in
            guard let database else { return word.isKeyword("replication") }
            if word.isKeyword("replication") { return false }
            if word.isKeyword("all") { return true }
            if word.isKeyword("sameuser") { return database.utf8.elementsEqual(user.utf8) }
            if word.isKeyword("samerole") || word.isKeyword("samegroup") {
                return try isMember(user, database)
            }
            return try matches(word, database)
        }
    }

    private func matches(_ rule: HBARule, user: String) throws -> Bool {
        try rule.users.contains { word in
            if let group = word.group { return try isMember(user, group) }
            return try word.isKeyword("all") || matches(word, user)
        }
    }

    private func matches(_ word: AccessFileToken, _ name: String) throws -> Bool {
        guard let pattern = word.pattern else { return word.equalsBytewise(name) }
        return try query(#"select $1::text collate "C" ~ $2::text"#, [name, pattern]).value == "t"
    }

    /// Whether `user` is a direct or indirect member of the role `group`. The query avoids `pg_has_role`,
    /// which counts a superuser as a member of every role, whereas pg_hba.conf does not.
    private func isMember(_ user: String, _ group: String) throws -> Bool {
        if groups[user] == nil {
            let statement = """
                with recursive own (oid) as (
                    select oid from pg_roles where rolname = $1::text
                    union select roleid from pg_auth_members join own on member = own.oid)
                select rolname from pg_roles join own using (oid)
                """
            groups[user] = try query(statement, [user]).firstColumn
        }
        return groups[user]?.contains { $0.utf8.elementsEqual(group.utf8) } ?? false
    }

    /// Returns the rules that allow `user` to log in to some database over TCP. Each rule is paired with each
    /// of its networks that is not completely blocked by earlier `reject` rules.
    ///
    /// - Parameter user: The name of the role, or nil to find the rules that admit any role.
    func allowingRules(in rules: [HBARule], for user: String?) throws -> [(rule: HBARule, network: IPNetwork)]
    {
        own.resolve(rules)
        var rejects: [HBARule] = []
        var openings: [(rule: HBARule, network: IPNetwork)] = []
        for rule in rules where rule.kind != .local {
            let isForUser = try user.map { try matches(rule, user: $0) }
            if rule.isReject {
                if isForUser ?? rule.users.contains(where: { $0.isKeyword("all") }) { rejects.append(rule) }
                continue
            }
            guard isForUser ?? true, rule.databases.contains(where: { !$0.isKeyword("replication") }) else {
                continue
            }
            for network in rule.networks(own) where !isShut(rule, from: network, by: rejects) {
                openings.append((rule, network))
            }
        }
        return openings
    }

    private func isShut(_ rule: HBARule, from network: IPNetwork, by rejects: [HBARule]) -> Bool {
        let covering = rejects.filter { reject in
            reject.networks(own).contains { $0.contains(network) }
                && (reject.databases.contains { $0.isKeyword("all") } || reject.databases == rule.databases)
        }
        if rule.kind == .hostgssenc { return covering.contains { [.host, .hostgssenc].contains($0.kind) } }
        return [true, false].allSatisfy { tls in
            !rule.kind.matches(tls: tls) || covering.contains { $0.kind.matches(tls: tls) }
        }
    }

    /// Returns up to 20 superusers that have the LOGIN attribute, excluding the agent's own role.
    func superusers() throws -> [(name: String, hasPassword: Bool)] {
        let statement = """
            select rolname, rolpassword is not null from pg_authid
            where rolsuper and rolcanlogin and rolname <> $1::text order by 1 limit 20
            """
        let admin = AccessFileGenerator.adminRole(of: instance) ?? instance.adminRole
        return try query(statement, [admin]).cells.map { ($0[0] ?? "", $0[1] == "t") }
    }
}

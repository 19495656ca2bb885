internal import Platform
public import Supervision

/// The result of testing whether this node's Postgres would accept new access rules (the cluster's
/// pg_hba.conf and pg_ident.conf lines). The test runs before anything is changed.
public struct AccessRulesTestResult: Hashable, Codable, Sendable {
    /// The error for which the rules must be refused. It is nil if the test found no error.
    public var refusal: AccessError?
    /// The reason why the rules could not be tested. It is nil if nothing prevented the test.
    public var obstacle: String?
    /// Warnings about effects of the rules that the operator may not expect.
    public var warnings: [AccessError] = []

    private enum CodingKeys: String, CodingKey {
        case refusal = "objection"
        case obstacle, warnings
    }

    public init(obstacle: String? = nil) { self.obstacle = obstacle }
}

extension PostgresInstance {
    /// Tests the access rules of `policy` on a temporary Postgres server, without putting them into effect.
    /// This call blocks, so it must not run on the agent's control thread.
    ///
    /// - Parameters:
    ///   - isPooled: Whether clients reach this node's Postgres through a connection pooler.
    ///   - members: The names of the members that run a proxy but no Postgres.
    public func trial(of policy: AccessPolicy, isPooled: Bool, withoutData members: [String] = [])
        -> AccessRulesTestResult
    {
        var trial = AccessRulesTestResult()
        do {
            let client = try ParsedAccessRules(policy)
            let own = try ResolvedNetworks.read(for: client.rules)
            _ = try ClientAddressClasses(client.rules, own)
            guard Files.exists(data("global/pg_control")) else {
                return AccessRulesTestResult(obstacle: "it has no data")
            }
            try client.check(on: version)
            let server = TrialServer(self)
            if let reason = try server.obstacle(toLoading: client) {
                return AccessRulesTestResult(obstacle: reason)
            }
            if let rule = client.rules.first(where: { $0.kind == .hostssl }),
                try server.setting("ssl") != "on"
            {
                throw AccessError(
                    line: rule.line.number,
                    "hostssl matches no client while ssl is off: first run `matriarch config set tls=on`")
            }
            trial.warnings =
                client.rules.compactMap { warning(about: $0, client, own) } + reachWarnings(client, members)
                + loopbackWarnings(client, own, members)
            if isPooled, policy.dependsOnAddress { trial.warnings.append(Self.poolerWarning) }
        } catch let error as AccessError {
            trial.refusal = error
        } catch { trial.obstacle = "\(error)" }
        return trial
    }

    package static let poolerWarning = AccessError(
        "the addresses in the rules have no effect on clients of the pooler, since Postgres sees the "
            + "pooler's address. Restrict those clients in the pooler (auth_hba_file in PgBouncer)")

    private func warning(about rule: HBARule, _ client: ParsedAccessRules, _ own: ResolvedNetworks)
        -> AccessError?
    {
        let line = rule.line.number
        if let problem = rule.unmatchedName(own) { return AccessError(line: line, problem) }
        if rule.kind != .local, rule.method == "ident" {
            return AccessError(
                line: line,
                "ident works only for direct connections to port \(port): this line rejects clients that "
                    + "connect through a proxy"
            )
        }
        if let map = rule.options.first(where: { $0.name == "map" })?.setting,
            !client.maps.contains(where: { $0.fields[0][0].equalsBytewise(map) })
        {
            return AccessError(
                line: line,
                "there is no map \(map), so this rule lets nobody log in: provide the user name map "
                    + "with --ident FILE"
            )
        }
        guard rule.kind != .local, rule.method == "trust" else { return nil }
        return AccessError(
            line: line, "trust lets the clients that match this rule log in without a password")
    }

    private func loopbackWarnings(_ client: ParsedAccessRules, _ own: ResolvedNetworks, _ members: [String])
        -> [AccessError]
    {
        guard !members.isEmpty else { return [] }
        return client.rules.filter { $0.trustsMachine && $0.networks(own).contains(where: \.isLoopback) }.map
        {
            AccessError(
                line: $0.line.number,
                "this \($0.method) rule for a loopback address does not apply on members that have a "
                    + "proxy but no Postgres (\(members.joined(separator: ", "))), because their local "
                    + "clients are on another machine than Postgres. To admit those clients, add a rule "
                    + "with a password method, or a trust rule for that member's own address")
        }
    }

    private func reachWarnings(_ client: ParsedAccessRules, _ members: [String]) -> [AccessError] {
        // Rules can't shut another machine out of a server that listens only on a loopback address.
        if SocketAddress(host: listenAddresses, port: 0)?.isLoopback == true { return [] }
        do {
            let matcher = try AccessMatcher(self, until: .after(.seconds(2)))
            func isShutOut(_ user: String?) throws -> Bool {
                try matcher.allowingRules(in: client.rules, for: user).allSatisfy { rule, network in
                    // A rule for a loopback address normally admits no other machine. The exception is a
                    // password rule, which also admits the local clients of members without Postgres.
                    network.isLoopback && (members.isEmpty || rule.trustsMachine)
                }
            }
            if try isShutOut(nil) {
                return [AccessError("no access rule lets anybody log in from another machine")]
            }
            guard try matcher.superusers().allSatisfy({ try isShutOut($0.name) }) else { return [] }
            return [AccessError("no access rule lets a superuser log in from another machine")]
        } catch {
            // A failed query costs only a warning, and the other members report the same warning.
            Log.info("the agent can't query the roles of Postgres", [("error", "\(error)")])
            return []
        }
    }
}

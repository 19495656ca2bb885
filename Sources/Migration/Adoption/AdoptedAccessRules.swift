internal import Glibc
internal import Platform
public import Postgres
public import Supervision

/// Checks the pg_hba.conf and pg_ident.conf of the server that `matriarch adopt` takes over, and saves them
/// as the initial access rules of the new cluster.
struct AdoptedAccessRules {
    private let settings: AdoptedSettings
    private let terms: AdoptionNodeSettings
    private let path: String
    private let rules: AccessFile
    private let ident: AccessFile?

    private var old: PostgresInstance { settings.place.old }

    init(_ settings: AdoptedSettings, _ terms: AdoptionNodeSettings) throws {
        func place(_ name: String) throws -> String {
            if let path = try settings.server.ask("show \(name)_file").value { return path }
            let path =
                settings.assigned[name + "_file"] ?? "\(settings.server.defaultDirectory)/pg_\(name).conf"
            return settings.place.old.absolute(path)
        }
        (self.settings, self.terms) = (settings, terms)
        path = try place("hba")
        rules = try AccessFile(path: path)
        // pg_ident.conf is optional, because Postgres also runs without it.
        let maps = try place("ident")
        ident = try Files.exists(maps) ? AccessFile(path: maps) : nil
    }

    func write() throws {
        for (file, text) in zip(
            PostgresInstance.adoptedAccessFiles(in: old.dataDirectory), [rules.text, ident?.text ?? ""])
        {
            try Files.replaceDurably(file, Array(text.utf8))
        }
    }

    private func located(_ error: AccessError) -> String {
        "\((error.isOfIdent ? ident : rules)?.locate(error) ?? error)"
    }

    func examine(into report: inout AdoptionReport) {
        do {
            let refusals = try HBARule.all(in: rules.text).compactMap { rule in
                ParsedAccessRules.refusal(to: rule).map { located(AccessError(line: rule.line.number, $0)) }
            }
            guard refusals.isEmpty else { return report.obstacles += refusals }
            let client = try ParsedAccessRules(rules: rules.text, ident: ident?.text ?? "")
            try client.check(on: old.version)
            let own = try ResolvedNetworks.read(for: client.rules)
            _ = try ClientAddressClasses(client.rules, own)
            var trial = old
            // The runtime directory may not exist yet, because systemd creates it when the agent starts. The
            // test server then uses /tmp.
            if access(trial.runtimeDirectory, W_OK | X_OK) != 0 { trial.runtimeDirectory = "/tmp" }
            if let reason = try TrialServer(trial).obstacle(toLoading: client) {
                report.lines.append(
                    "the access rules (pg_hba.conf) are adopted untested, because a temporary "
                        + "Postgres could not be used to test them: \(reason)")
            }
            report.lines += notes(client, own)
        } catch {
            report.obstacles.append((error as? AccessError).map(located) ?? "\(error)")
        }
    }

    private func notes(_ client: ParsedAccessRules, _ own: ResolvedNetworks) -> [String] {
        var notes = [
            "the whole cluster will use the rules in \(path) and the user name maps in "
                + "pg_ident.conf. Rules still match the client's own address, even if the client connects "
                + "through another node's proxy. Rules of type local apply to the Unix socket in "
                + "\(old.socketDirectory)"
        ]
        notes += client.rules.compactMap { rule in
            (rule.unmatchedName(own) ?? change(of: rule)).map {
                located(AccessError(line: rule.line.number, $0))
            }
        }
        if old.hasPooler, client.dependsOnAddress { notes.append(PostgresInstance.poolerWarning.reason) }
        if !admitsOperator(client), let role = old.operatorRole {
            notes.append(
                "the access rules might not allow \(role) to connect from \(ownAddress). This does "
                    + "not prevent the adoption. If \(role) is refused, `matriarch connect` logs in as "
                    + "\(old.adminRole), the agent's superuser role")
        }
        return notes
    }

    /// Returns a note for the operator if the pg_hba.conf rule will behave differently after the adoption;
    /// otherwise nil.
    private func change(of rule: HBARule) -> String? {
        if rule.kind == .local { return nil }
        if rule.method == "ident" {
            return "ident authentication works only for direct connections to port \(old.port): this "
                + "line rejects clients that connect through a proxy"
        }
        if terms.wantsTLS, !OperatorTLSSettings.isTrue(settings.assigned["ssl"]),
            [.hostssl, .hostnossl].contains(rule.kind)
        {
            return "after the adoption the server will offer TLS, and most clients will use TLS. Those "
                + "clients will then "
                + (rule.kind == .hostssl ? "match this line" : "no longer match this line")
        }
        guard rule.method == "trust" else { return nil }
        return "this trust rule lets clients connect without a password. If it covers a loopback address, "
            + "programs on the other data members can also log in to the primary without a password, "
            + "through the proxy on their own localhost. Check that you want this"
    }

    private var ownAddress: String { old.listenAddresses == "*" ? "127.0.0.1" : old.listenAddresses }

    /// Returns whether the rules let the administrators' role connect from this machine's own address. A rule
    /// that only Postgres can evaluate, such as one for a group of roles, is treated as not matching.
    private func admitsOperator(_ client: ParsedAccessRules) -> Bool {
        let rule = try? AccessMatcher(old, until: BootClock.now()).firstRule(
            of: client.rules, user: old.operatorRole ?? "", database: AgentDatabase.usual,
            address: IPNetwork(address: ownAddress), tls: terms.wantsTLS)
        return rule?.isReject == false
    }
}

extension PostgresInstance {
    /// Returns the access rules that `matriarch adopt` saved with the data, for the cluster that this node
    /// will create. Returns nil if no rules were saved.
    public func adoptedAccess() throws -> AccessPolicy? {
        let places = [adoptedDirectory, dataDirectory].map(PostgresInstance.adoptedAccessFiles)
        guard let files = places.first(where: { Files.exists($0[0]) }) else { return nil }
        return try .checked(rules: try Files.readText(files[0]), ident: try Files.readText(files[1]))
    }
}

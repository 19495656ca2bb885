internal import Config
internal import Platform

/// Validates access rules by loading them into a trial server, which is a temporary Postgres without data.
/// The rules do not take effect on any real server.
extension TrialServer {
    /// Loads the rules and user name maps of `client` into a trial server.
    ///
    /// - Returns: The reason why the rules could not be tested, or nil if Postgres loaded them.
    /// - Throws: The first error that Postgres found in the rules or maps.
    package func obstacle(toLoading client: ParsedAccessRules) throws(AccessError) -> String? {
        let refusal: AccessError?
        do {
            refusal = try inDirectory { directory in
                try writeSettings(in: directory, for: client)
                return try firstError(client, in: directory)
            }
        } catch {
            Log.warning("the access rules could not be tested", [("error", "\(error)")])
            return "\(error)"
        }
        if let refusal { throw refusal }
        return nil
    }

    private func writeSettings(in directory: String, for client: ParsedAccessRules) throws {
        var settings = [("max_connections", "10")]
        // Postgres checks the validator of an `oauth` rule against this setting, so the trial server needs
        // the member's value.
        if instance.version.major >= 18, client.rules.contains(where: { $0.method == "oauth" }) {
            let name = "oauth_validator_libraries"
            settings.append((name, try setting(name)))
        }
        try Files.replace(
            directory + "/postgresql.conf",
            AccessFileGenerator.text(settings.map { "\($0) = \($1.asSettingValue)" }))
    }

    /// Returns the first error that Postgres finds in the rules or maps, or nil if both load. Some of
    /// Postgres's messages have no line number, so the faulty line is found by bisection.
    private func firstError(_ client: ParsedAccessRules, in directory: String) throws -> AccessError? {
        let (hba, ident) = (client.hbaLines, client.identLines)
        func failure(aboutFirst count: Int) throws -> String? {
            // Postgres refuses a pg_hba.conf that has no rules, so the file always begins with a dummy rule.
            try Files.replace(
                directory + "/pg_hba.conf",
                AccessFileGenerator.text(["local all all reject"] + hba.prefix(count)))
            try Files.replace(
                directory + "/pg_ident.conf",
                AccessFileGenerator.text(Array(ident.prefix(max(0, count - hba.count))))
            )
            return try start(in: directory)
        }
        var (good, bad) = (0, hba.count + ident.count)
        guard var message = try failure(aboutFirst: bad) else { return nil }
        while bad - good > 1 {
            let middle = (good + bad) / 2
            // If a further start fails, for example because time has run out, the rules are still known to be
            // wrong. The error is then reported without a line number.
            let found: String?
            do { found = try failure(aboutFirst: middle) } catch {
                return AccessError(Self.withoutValues(message))
            }
            if let found { (bad, message) = (middle, found) } else { good = middle }
        }
        if bad > hba.count {
            return AccessError(line: client.maps[bad - hba.count - 1].number, message).inIdent
        }
        let rule = client.rules[bad - 1]
        let mayTell = !rule.options.contains { $0.isSecret || $0.name == "ldapurl" }
        return AccessError(line: rule.line.number, mayTell ? message : Self.withoutValues(message))
    }

    /// Returns `message` with its quoted parts hidden, because they may contain secrets. The message is
    /// returned unchanged if it quotes only the names of authentication methods and options.
    static func withoutValues(_ message: String) -> String {
        let parts = message.split(separator: "\"", omittingEmptySubsequences: false)
        let isHarmless = parts.indices.allSatisfy { index in
            index.isMultiple(of: 2) || parts[index].wholeMatch(of: #/(ldap|radius|client)[a-z]*|map/#) != nil
        }
        return isHarmless ? message : "\(parts[0])\"…\"\(parts.count > 2 ? parts[parts.count - 1] : "")"
    }

    /// Starts the trial server once with the pg_hba.conf and pg_ident.conf in `directory`.
    ///
    /// - Returns: Postgres's first error message about either file, or nil if both files were loaded.
    private func start(in directory: String) throws -> String? {
        let run = try run(in: directory, [])
        let (lines, isLoaded) = (run.serverLog.split(separator: "\n"), run.failure == nil)
        guard isLoaded || lines.contains(where: { $0.contains("FATAL:  could not load") }) else {
            let fatal = lines.first { $0.contains("FATAL:") }.map {
                PostgresInstance.errorMessage(in: String($0))
            }
            throw PostgresError.refused(
                "starting a temporary Postgres to test the access rules",
                fatal ?? "\(run.failure ?? .unknown)")
        }
        // The message "SSL is disabled" is ignored. It appears only because the trial server has no
        // certificate, and Postgres loads the `hostssl` line regardless.
        let failure = lines.lazy.compactMap {
            $0.wholeMatch(of: #/postmaster (?:F0000|2201B) LOG:  (.*)/#)?.1
        }
        .first { !$0.contains("SSL is disabled") }
        return failure.map(String.init) ?? (isLoaded ? nil : "Postgres can't load the rule")
    }
}

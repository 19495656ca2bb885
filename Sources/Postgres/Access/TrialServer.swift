internal import Glibc
internal import Platform

/// Has this member's own `postgres` load access rules, without their coming into force anywhere.
///
/// The postmaster gets a directory with a copy of pg_control and no data. It loads pg_hba and pg_ident, and
/// exits when its startup process finds no WAL. That works whether or not the member's Postgres runs.
struct TrialServer {
    enum Outcome: Equatable {
        case loaded
        case refused(AccessError)
        /// The server did not get as far as the rules.
        case unknown(String)
    }

    private let instance: PostgresInstance
    /// For all starts together. Postgres looks up the names of RADIUS servers when it loads the rules.
    private let deadline = Deadline.after(.seconds(8))

    /// Each message begins with the kind of its process and its SQLSTATE.
    private static let settings = [
        ("listen_addresses", ""), ("unix_socket_directories", "."), ("shared_buffers", "1MB"),
        ("max_connections", "10"), ("huge_pages", "off"), ("log_line_prefix", "%b %e "), ("lc_messages", "C"),
    ]

    init(_ instance: PostgresInstance) { self.instance = instance }

    func load(_ client: ClientRules) -> Outcome {
        var template = Array(
            (instance.runtimeDirectory + "/access-trial." + String(repeating: "X", count: 6)).utf8CString)
        guard
            let directory = template.withUnsafeMutableBufferPointer({ buffer in
                buffer.baseAddress.flatMap { mkdtemp($0) }.map { String(cString: $0) }
            })
        else {
            return .unknown("\(SystemError(call: "mkdtemp", code: errno, detail: instance.runtimeDirectory))")
        }
        defer {
            do { try Files.removeTree(directory) } catch {
                Log.warning("the directory of a trial of access rules is left", [("error", "\(error)")])
            }
        }
        do {
            try prepare(directory, client)
            return try firstError(client, in: directory).map(Outcome.refused) ?? .loaded
        } catch {
            Log.warning("the access rules could not be tried", [("error", "\(error)")])
            return .unknown("\(error)")
        }
    }

    private func prepare(_ directory: String, _ client: ClientRules) throws {
        for name in ["global", "pg_notify"] { try Files.makeDirectory("\(directory)/\(name)") }
        for name in ["PG_VERSION", "global/pg_control"] {
            try Files.overwrite(
                "\(directory)/\(name)", try Files.readAll(instance.data(name), limit: 1 << 16))
        }
        var settings = Self.settings
        // Postgres checks a rule's validator against this setting.
        if instance.version.major >= 18, client.rules.contains(where: { $0.method == "oauth" }) {
            let name = "oauth_validator_libraries"
            settings.append((name, try setting(name)))
        }
        try Files.replace(
            directory + "/postgresql.conf",
            AccessRules.text(settings.map { "\($0) = '\($1.escaped("\\'"))'" }))
    }

    /// The value that the member's configuration files give a setting.
    func setting(_ name: String) throws -> String {
        let arguments = try ["-D", instance.dataDirectory] + ManagedSettings(instance: instance).arguments
        return try instance.run("postgres", arguments + ["-C", name], limit: 3).filter { !$0.isNewline }
    }

    /// Not every message of Postgres names its line, so the line is found by bisection.
    private func firstError(_ client: ClientRules, in directory: String) throws -> AccessError? {
        let (hba, ident) = (client.hbaLines, client.identLines)
        func complaint(aboutFirst count: Int) throws -> String? {
            // Postgres refuses a pg_hba without rules.
            try Files.replace(
                directory + "/pg_hba.conf", AccessRules.text(["local all all reject"] + hba.prefix(count)))
            try Files.replace(
                directory + "/pg_ident.conf", AccessRules.text(Array(ident.prefix(max(0, count - hba.count))))
            )
            return try start(in: directory)
        }
        var (good, bad) = (0, hba.count + ident.count)
        guard var message = try complaint(aboutFirst: bad) else { return nil }
        while bad - good > 1 {
            let middle = (good + bad) / 2
            // The rules are known to be wrong, whether or not there is time to find the line.
            let found: String?
            do { found = try complaint(aboutFirst: middle) } catch {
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

    /// Hides all that a message quotes, but for the names of methods and options.
    private static func withoutValues(_ message: String) -> String {
        let parts = message.split(separator: "\"", omittingEmptySubsequences: false)
        let isHarmless = parts.indices.allSatisfy { index in
            index.isMultiple(of: 2) || parts[index].wholeMatch(of: #/(ldap|radius|client)[a-z]*|map/#) != nil
        }
        return isHarmless ? message : "\(parts[0])\"…\"\(parts.count > 2 ? parts[parts.count - 1] : "")"
    }

    /// - Returns: the first complaint about the two files; nil when both were loaded.
    private func start(in directory: String) throws -> String? {
        if Deadline.isPast(deadline) { throw PostgresError(.timedOut, "the trial server") }
        // The trial server must not speak to systemd in the agent's name.
        let environment = PostgresInstance.plainEnvironment.filter { $0.key != "NOTIFY_SOCKET" }
        let (exit, _, serverLog) = try ChildProcess.run(
            instance.program("postgres"), ["-D", directory], environment: environment,
            until: deadline, captureLimit: 1 << 20)
        let lines = serverLog.split(separator: "\n")
        let isLoaded = lines.contains { $0.hasPrefix("startup ") }
        guard isLoaded || lines.contains(where: { $0.contains("FATAL:  could not load") }) else {
            let fatal = lines.first { $0.contains("FATAL:") }.map {
                PostgresInstance.complaint(in: String($0))
            }
            throw PostgresError.refused("the trial server", fatal ?? "\(exit)")
        }
        // The trial server has no certificate, and Postgres loads a `hostssl` line all the same.
        let complaint = lines.lazy.compactMap {
            $0.wholeMatch(of: #/postmaster (?:F0000|2201B) LOG:  (.*)/#)?.1
        }
        .first { !$0.contains("SSL is disabled") }
        return complaint.map(String.init) ?? (isLoaded ? nil : "Postgres can't load the rule")
    }
}

internal import Config
internal import Platform
public import Supervision

/// The result of testing whether this node's Postgres would accept a change of the cluster-wide settings. The
/// test runs before anything is changed, and uses this node's own Postgres binaries and configuration files.
public struct SettingsTestResult: Hashable, Codable, Sendable {
    /// The reason why the settings must be refused, in Postgres's own words if Postgres reported the error.
    /// Several mistakes are given on one line each. It is nil if the test found no error.
    public var refusal: String?
    /// The names of the changed settings that take effect only after a restart.
    public var needRestart: [String] = []
    /// The names of the changed settings that ALTER SYSTEM has set on this member, and so overrides the
    /// cluster-wide value.
    public var overruled: [String] = []
    /// The names of the changed settings that this member's Postgres does not recognize.
    public var unknown: [String] = []
    /// The reason why the settings could not be tested on a trial server (a temporary Postgres without data).
    /// It is nil if nothing prevented the test.
    public var obstacle: String?

    private enum CodingKeys: String, CodingKey {
        case refusal = "objection"
        case needRestart, overruled, unknown, obstacle
    }

    public init() {}
}

extension PostgresInstance {
    /// The settings that locate Postgres's own files and directories. They cannot be set cluster-wide.
    private static let placement: Set = ["config_file", "data_directory", "external_pid_file"]
    private static let sessionLibraries = ["session_preload_libraries", "local_preload_libraries"]
    /// The settings for which a wrong value makes every login fail.
    private static let ofLogins = sessionLibraries + ["dynamic_library_path", "client_encoding"]

    /// Tests whether this member's Postgres would accept a change of the cluster-wide settings, without
    /// applying the change.
    ///
    /// - Parameters:
    ///   - settings: The settings to set. Their names must be in lower case.
    ///   - reset: The names of the settings to remove, so that each member's own files decide them again.
    ///   - isQuorum: Whether the change makes commits wait for standbys. Some Postgres minor releases have a
    ///     bug in that wait, and are then refused.
    ///   - tls: The effect of the change on TLS.
    ///   - time: The time limit for the trial servers, and for the queries to the running Postgres, which may
    ///     be unresponsive.
    public func trial(
        of settings: [PostgresSetting], reset: [String], isQuorum: Bool,
        tls: TLSChangeCheck = TLSChangeCheck(),
        within time: Duration
    ) -> SettingsTestResult {
        var trial = SettingsTestResult()
        let (server, deadline) = (TrialServer(self, within: time), Deadline.after(time))
        // Each test gets only the settings that have passed the earlier tests, so that one run finds all
        // mistakes.
        var mistakes = settings.compactMap { setting in refusal(to: setting).map { (setting.name, $0) } }
        func valid() -> [PostgresSetting] {
            settings.filter { own in !mistakes.contains { $0.0 == own.name } }
        }
        mistakes += invalidValues(among: valid(), until: deadline)
        var refusals = mistakes.map { name, why in
            name.isEmpty || why.contains("\"\(name)\"") ? why : "\(name): \(why)"
        }
        if isQuorum {
            do { try checkWaitingCommits() } catch { refusals.append(error.description) }
        }
        var change = StartupDryRun.ProposedSettingsChange(set: valid(), reset: reset, tls: tls.wanted)
        if let why = tls.refusal(to: valid(), reset: reset, at: self) {
            refusals.append(why)
            change = .init(set: valid().filter { !$0.name.hasPrefix("ssl") }, reset: [])
        }
        // The trial start is skipped while the member is being cloned, because there is then no data
        // directory to test the settings with.
        if change != StartupDryRun.ProposedSettingsChange(), StartupDryRun.isPossible(at: self),
            !mistakes.contains(where: \.0.isEmpty)
        {
            do { refusals += try refusal(to: change, by: server).map { [$0] } ?? [] } catch {
                trial.obstacle = "\(error)"
            }
        }
        if !refusals.isEmpty { trial.refusal = refusals.joined(separator: "\n") }
        if trial.refusal == nil {
            addRunningServerDetails(settings.map(\.name) + reset, &trial, until: deadline)
        }
        return trial
    }

    /// Tests whether this member's stopped Postgres would start and accept clients with the given
    /// cluster-wide settings and access rules.
    public func trialOfStart(with settings: [PostgresSetting], _ access: AccessPolicy?, within time: Duration)
        -> SettingsTestResult
    {
        var trial = SettingsTestResult()
        let (server, name) = (TrialServer(self, within: time), "PostgreSQL \(version.major)")
        do {
            let shared = data(ClusterSettingsFile.name)
            let former = Files.exists(shared) ? try SettingLine.all(in: shared).compactMap(\.name) : []
            // `hba_file` is listed so that the change is never empty. For a non-empty change, `StartupDryRun`
            // ignores the access rules that the member last ran with.
            let start = StartupDryRun(server, after: .init(set: settings, reset: former + ["hba_file"]))
            if let why = try start.failure() ?? refusal(toModulesOf: start)
                ?? refusal(toSessionsOf: start, until: server.deadline)
            {
                trial.refusal =
                    "\(name): \(why). If this is a cluster-wide setting, remove it with "
                    + "`matriarch config reset`"
                return trial
            }
            guard let client = try access.map({ try ParsedAccessRules($0) }) else { return trial }
            try client.check(on: version)
            trial.obstacle = try server.obstacle(toLoading: client)
        } catch let error as AccessError {
            trial.refusal = "\(name) can't load \(error). Correct the rules with `matriarch access set`"
        } catch { trial.obstacle = "\(error)" }
        return trial
    }

    /// Returns the reason to refuse `change` after a trial start, or nil if there is none. A startup failure
    /// that the member also has without the change is not a reason to refuse, because refusing would block
    /// the changes that repair the member.
    private func refusal(to change: StartupDryRun.ProposedSettingsChange, by server: TrialServer) throws
        -> String?
    {
        let start = StartupDryRun(server, after: change)
        if let failure = try start.failure() {
            let present = try StartupDryRun(server).failure()
            let isReset = change.set.isEmpty && change.tls == nil
            if present == nil || failure != present && !isReset { return failure }
        }
        return refusal(toModulesOf: start) ?? refusal(toSessionsOf: start, until: server.deadline)
    }

    /// Checks that a changed `jit_provider` or `archive_library` is installed and defines its entry function,
    /// and returns an error message if not. A trial start is not enough, because Postgres looks for those
    /// functions only long after startup.
    private func refusal(toModulesOf start: StartupDryRun) -> String? {
        let libraries = SharedLibraryLocator(self, path: start.values["dynamic_library_path"])
        let modules = [
            ("jit_provider", "$libdir/", "_PG_jit_provider_init", "JIT provider"),
            ("archive_library", "", "_PG_archive_module_init", "archive module"),
        ]
        for (name, place, function, kind) in modules where start.change.touches(name) && libraries.areKnown {
            guard let value = start.values[name], !value.isEmpty else { continue }
            guard let file = libraries.file(of: place + value) else {
                return SharedLibraryLocator.missingLibraryMessage(of: value, in: name)
            }
            if !SharedLibraryLocator.defines(function, file) {
                return "\(name): \(file) is not a valid \(kind): it lacks the function \(function)"
            }
        }
        return nil
    }

    /// Returns each setting whose name or value Postgres rejects, with Postgres' error. The name is empty for
    /// an error that can't be traced to one setting.
    ///
    /// Postgres stops at the first error, so a list with an error is halved until the settings are found.
    private func invalidValues(among settings: [PostgresSetting], until deadline: Deadline) -> [(
        String, String
    )] {
        func search(_ part: [PostgresSetting], _ error: String) -> [(String, String)] {
            if part.count == 1 { return [(part[0].name, error)] }
            if deadline.isPast { return [("", error)] }
            let found = [part.prefix(part.count / 2), part.dropFirst(part.count / 2)].map(Array.init).flatMap
            {
                half in
                parsingError(in: half).map { search(half, $0) } ?? []
            }
            return found.isEmpty ? [("", error)] : found
        }
        guard !settings.isEmpty, Files.exists(data("postgresql.conf")), let error = parsingError(in: settings)
        else { return [] }
        // An error that Postgres reports even without the new settings comes from the member's own files.
        return parsingError(in: []) == error ? [("", error)] : search(settings, error)
    }

    /// Returns the error with which Postgres rejects `settings` when it reads its configuration, or nil.
    private func parsingError(in settings: [PostgresSetting]) -> String? {
        // Secret values are replaced by empty strings, because every user of the machine can see command-line
        // arguments. `postgres -C` would not validate such a value anyway: the value is free text, or belongs
        // to an extension that is not loaded.
        let given = ManagedSettings.asArguments(
            settings.map { ($0.name, SecretSettings.contains($0.name) ? "" : $0.value) })
        let managed: [String]
        do { managed = try ManagedSettings(instance: self).arguments } catch { return error.description }
        let arguments = ["-D", dataDirectory] + managed + given + ["-C", "data_directory"]
        do { _ = try run("postgres", arguments, timeout: .seconds(10)) } catch {
            return Self.errorMessage(in: "\(error)")
        }
        return nil
    }

    private func refusal(to setting: PostgresSetting) -> String? {
        if ManagedSettings(instance: self).manages(setting.name) || Self.placement.contains(setting.name) {
            return "matriarchd manages this setting, because failover depends on it"
        }
        if setting.name == "db_user_namespace" {
            return "this setting changes the name of every role, so no role could log in"
        }
        if setting.name == "recovery_min_apply_delay" {
            return
                "as a cluster-wide setting, this would delay replay on all members, so no standby could "
                + "take over in a failover. To delay one standby, give that member the tag `delay`"
        }
        if setting.name == "max_connections", let wanted = Int(setting.value),
            wanted <= ManagedSettings.reservedConnections
        {
            return
                "\(ManagedSettings.reservedConnections) connections are reserved for superusers, so "
                + "the value must be higher than that"
        }
        return nil
    }

    /// Extracts the message from Postgres's output. For example, "… FATAL: invalid value …" becomes "invalid
    /// value …", without the timestamp, the process ID and the exit code that precede it.
    package static func errorMessage(in text: String) -> String {
        let parts = text.split(separator: " | ").map { line in
            ["FATAL:  ", "HINT:  ", "DETAIL:  "].compactMap { line.firstRange(of: $0)?.upperBound }.first
                .map { String(line[$0...]) } ?? String(line)
        }
        return parts.joined(separator: " ")
    }

    /// Returns an error message if new sessions would fail with the changed settings, and nil otherwise. For
    /// example, a session library that fails to load locks out every client, and a trial start does not
    /// reveal that.
    private func refusal(toSessionsOf start: StartupDryRun, until deadline: Deadline) -> String? {
        guard Self.ofLogins.contains(where: start.change.touches) else { return nil }
        // If logins fail even without the change, a test login proves nothing. The only remaining check is
        // whether the library files exist.
        guard (try? openSession(until: deadline)) != nil else {
            let libraries = SharedLibraryLocator(self, path: start.values["dynamic_library_path"])
            return Self.sessionLibraries.lazy.compactMap { name in
                libraries.missing(in: start.values[name] ?? "", of: name).first.map {
                    SharedLibraryLocator.missingLibraryMessage(of: $0, in: name)
                }
            }.first
        }
        var parameters = localParameters
        let values = ["dynamic_library_path": "$libdir"].merging(start.values) { $1 }
        for name in Self.ofLogins {
            if let value = values[name] { parameters["options"]? += SessionOptions.setting(name, to: value) }
        }
        do throws(PostgresError) {
            _ = try openSession(with: parameters, until: deadline)
            return nil
        } catch {
            return error.state == nil
                ? nil
                : "new sessions would fail with this setting: "
                    + "\(SharedLibraryLocator.withRemedy(error.message))"
        }
    }

    private func addRunningServerDetails(
        _ names: [String], _ trial: inout SettingsTestResult, until deadline: Deadline
    ) {
        do throws(PostgresError) {
            let session = try openSession(until: deadline)
            let rows = try session.query(
                """
                select lower(name), context = 'postmaster'
                from pg_settings where lower(name) = any(string_to_array($1, ',')) order by 1
                """, [names.joined(separator: ",")], until: deadline)
            trial.needRestart = rows.cells.filter { $0[1] == "t" }.compactMap { $0[0] }
            let own = try MemberSetting.all(by: session, until: deadline)
            trial.overruled = own.filter { $0.origin == .alterSystem && names.contains($0.name) }.map(\.name)
            let known = Set(rows.firstColumn)
            // A name with a dot is not reported as unknown, because it belongs to an extension that may not
            // be loaded.
            trial.unknown = names.filter { !known.contains($0) && !$0.contains(".") }
        } catch {
            // A failed query loses only secondary information, which the status shows later anyway.
            Log.info("the agent can't query the settings of Postgres", [("error", "\(error)")])
        }
    }
}

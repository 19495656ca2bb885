internal import Config
internal import Platform
public import Supervision

/// Whether the Postgres of this node would take what the cluster is to set on all members. Tried before
/// anything is changed, with its own program and files.
public struct SettingsTrial: Hashable, Codable, Sendable {
    /// Why Postgres would refuse the settings, with its own message where it has one.
    public var refusal: String?
    /// The settings that take effect only at a restart.
    public var needRestart: [String] = []
    /// The settings that ALTER SYSTEM sets here, which overrides the cluster's values.
    public var overruled: [String] = []
    /// Names that Postgres does not know here.
    public var unknown: [String] = []
    /// Why no trial server could judge the settings.
    public var obstacle: String?

    private enum CodingKeys: String, CodingKey {
        case refusal = "objection"
        case needRestart, overruled, unknown, obstacle
    }

    public init() {}
}

extension PostgresInstance {
    /// Files and directories that Postgres is found by.
    private static let placement: Set = ["config_file", "data_directory", "external_pid_file"]
    private static let sessionLibraries = ["session_preload_libraries", "local_preload_libraries"]
    /// What a login can fail with.
    private static let ofLogins = sessionLibraries + ["dynamic_library_path", "client_encoding"]

    /// - Parameters:
    ///   - settings: with names in lower case.
    ///   - reset: names of those that each member's own files are to set again.
    ///   - isQuorum: commits shall wait for standbys from now on, which some releases get wrong.
    ///   - tls: what the change means for TLS.
    ///   - time: for the trial servers, and for the questions to a running Postgres, which may not answer.
    public func trial(
        of settings: [PostgresSetting], reset: [String], isQuorum: Bool, tls: TLSTrial = TLSTrial(),
        within time: Duration
    ) -> SettingsTrial {
        var trial = SettingsTrial()
        trial.refusal = refusal(to: settings, isQuorum: isQuorum)
        if trial.refusal == nil { trial.refusal = tls.refusal(to: settings, reset: reset, at: self) }
        let (server, deadline) = (TrialServer(self, within: time), Deadline.after(time))
        let change = DryStart.Change(set: settings, reset: reset, tls: tls.wanted)
        // During a clone there is no data directory to try the settings with.
        if trial.refusal == nil, change != DryStart.Change(), DryStart.isPossible(at: self) {
            do { trial.refusal = try refusal(to: change, by: server) } catch {
                trial.obstacle = "\(error)"
            }
        }
        if trial.refusal == nil { look(settings.map(\.name) + reset, &trial, until: deadline) }
        return trial
    }

    /// Whether this member's stopped Postgres would start and let clients in with all that the cluster sets.
    public func trialOfStart(with settings: [PostgresSetting], _ access: AccessPolicy?, within time: Duration)
        -> SettingsTrial
    {
        var trial = SettingsTrial()
        let (server, name) = (TrialServer(self, within: time), "PostgreSQL \(version.major)")
        do {
            let shared = data(ClusterSettingsFile.name)
            let former = Files.exists(shared) ? try SettingLine.all(in: shared).compactMap(\.name) : []
            // With any change the trial leaves out the rules that the member last ran with.
            let start = DryStart(server, after: .init(set: settings, reset: former + ["hba_file"]))
            if let why = try start.failure() ?? refusal(toModulesOf: start)
                ?? refusal(toSessionsOf: start, until: server.deadline)
            {
                trial.refusal =
                    "\(name): \(why). If this is a cluster-wide setting, remove it with "
                    + "`matriarch config reset`"
                return trial
            }
            guard let client = try access.map({ try ClientRules($0) }) else { return trial }
            try client.check(on: version)
            trial.obstacle = try server.obstacle(toLoading: client)
        } catch let error as AccessError {
            trial.refusal = "\(name) can't load \(error). Correct the rules with `matriarch access set`"
        } catch { trial.obstacle = "\(error)" }
        return trial
    }

    /// A fault that the member has without the change too is no reason to refuse: that would block repairs.
    private func refusal(to change: DryStart.Change, by server: TrialServer) throws -> String? {
        let start = DryStart(server, after: change)
        if let failure = try start.failure() {
            let present = try DryStart(server).failure()
            let isReset = change.set.isEmpty && change.tls == nil
            if present == nil || failure != present && !isReset { return failure }
        }
        return refusal(toModulesOf: start) ?? refusal(toSessionsOf: start, until: server.deadline)
    }

    /// Postgres loads these libraries long after its start, and then looks for one function in each.
    private func refusal(toModulesOf start: DryStart) -> String? {
        let libraries = Libraries(self, path: start.values["dynamic_library_path"])
        let modules = [
            ("jit_provider", "$libdir/", "_PG_jit_provider_init", "JIT provider"),
            ("archive_library", "", "_PG_archive_module_init", "archive module"),
        ]
        for (name, place, function, kind) in modules where start.change.touches(name) && libraries.areKnown {
            guard let value = start.values[name], !value.isEmpty else { continue }
            guard let file = libraries.file(of: place + value) else {
                return Libraries.lack(of: value, in: name)
            }
            if !Libraries.defines(function, file) {
                return "\(name): \(file) is not a valid \(kind): it lacks the function \(function)"
            }
        }
        return nil
    }

    private func refusal(to settings: [PostgresSetting], isQuorum: Bool) -> String? {
        for setting in settings {
            if let why = refusal(to: setting) { return "\(setting.name): \(why)" }
        }
        if isQuorum {
            do { try checkWaitingCommits() } catch { return error.description }
        }
        guard !settings.isEmpty, Files.exists(data("postgresql.conf")) else { return nil }
        // Every user of the machine can see arguments, and a value may be a secret. This run would not
        // validate such a value anyway: it is free text, or its extension is not loaded.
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

    /// "… FATAL:  invalid value …" without the time, the process and the exit code before it.
    package static func errorMessage(in text: String) -> String {
        let parts = text.split(separator: " | ").map { line in
            ["FATAL:  ", "HINT:  ", "DETAIL:  "].compactMap { line.firstRange(of: $0)?.upperBound }.first
                .map { String(line[$0...]) } ?? String(line)
        }
        return parts.joined(separator: " ")
    }

    /// A library that fails when a session loads it keeps everybody out. A start does not tell.
    private func refusal(toSessionsOf start: DryStart, until deadline: Deadline) -> String? {
        guard Self.ofLogins.contains(where: start.change.touches) else { return nil }
        // If logins fail without the settings too, only the files tell something.
        guard (try? openSession(until: deadline)) != nil else {
            let libraries = Libraries(self, path: start.values["dynamic_library_path"])
            return Self.sessionLibraries.lazy.compactMap { name in
                libraries.missing(in: start.values[name] ?? "", of: name).first.map {
                    Libraries.lack(of: $0, in: name)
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
                ? nil : "new sessions would fail with this setting: \(Libraries.withRemedy(error.message))"
        }
    }

    private func look(_ names: [String], _ trial: inout SettingsTrial, until deadline: Deadline) {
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
            // A name with a dot belongs to an extension, which may not be loaded.
            trial.unknown = names.filter { !known.contains($0) && !$0.contains(".") }
        } catch {
            // Only secondary information is missing then, and the status shows it later.
            Log.info("the agent can't query the settings of Postgres", [("error", "\(error)")])
        }
    }
}

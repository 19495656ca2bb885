internal import Glibc
internal import Platform
public import Supervision

/// Whether the Postgres of this node would take what the cluster is to set on all members. Tried before
/// anything is changed, with its own program and files.
public struct SettingsTrial: Hashable, Codable, Sendable {
    /// Why Postgres would refuse the settings, with its own message where it has one.
    public var objection: String?
    /// The settings that take effect only at a restart.
    public var needRestart: [String] = []
    /// The settings that ALTER SYSTEM sets here, which overrides the cluster's values.
    public var overruled: [String] = []
    /// Names that Postgres does not know here.
    public var unknown: [String] = []

    private enum CodingKeys: String, CodingKey {
        case objection = "objection"
        case needRestart = "needRestart"
        case overruled = "overruled"
        case unknown = "unknown"
    }

    public init() {}
}

extension PostgresInstance {
    /// Files and directories that Postgres is found by.
    private static let placement: Set = ["config_file", "data_directory", "external_pid_file"]
    private static let sessionLibraries = ["session_preload_libraries", "local_preload_libraries"]
    private static let libraries = ["shared_preload_libraries"] + sessionLibraries

    /// - Parameters:
    ///   - settings: with names in lower case.
    ///   - reset: names of those that each member's own files are to set again.
    ///   - isQuorum: commits shall wait for standbys from now on, which some releases get wrong.
    ///   - tls: what the change means for TLS.
    ///   - time: for the questions to a running Postgres, which may not answer.
    public func trial(
        of settings: [PostgresSetting], reset: [String], isQuorum: Bool, tls: TLSTrial = TLSTrial(),
        within time: Duration
    ) -> SettingsTrial {
        var trial = SettingsTrial()
        trial.objection = objection(to: settings, isQuorum: isQuorum)
        if trial.objection == nil { trial.objection = tls.objection(to: settings, reset: reset, at: self) }
        let deadline = Deadline.after(time)
        if trial.objection == nil { look(settings.map(\.name) + reset, &trial, until: deadline) }
        if trial.objection == nil { trial.objection = objection(toSessionsWith: settings, until: deadline) }
        return trial
    }

    private func objection(to settings: [PostgresSetting], isQuorum: Bool) -> String? {
        for setting in settings {
            if let why = objection(to: setting) { return "\(setting.name): \(why)" }
        }
        if isQuorum {
            do { try checkWaitingCommits() } catch { return error.description }
        }
        // During a clone there is no data directory to try the settings with.
        guard !settings.isEmpty, Files.exists(data("postgresql.conf")) else { return nil }
        // Every user of the machine can see arguments, and a value may be a secret. This run would not
        // validate such a value anyway: it is free text, or its extension is not loaded.
        let given = ManagedSettings.asArguments(
            settings.map { ($0.name, SecretSettings.contains($0.name) ? "" : $0.value) })
        let managed: [String]
        do { managed = try ManagedSettings(instance: self).arguments } catch { return error.description }
        let arguments = ["-D", dataDirectory] + managed + given + ["-C", "data_directory"]
        do { _ = try run("postgres", arguments, limit: 10) } catch { return Self.complaint(in: "\(error)") }
        return nil
    }

    private func objection(to setting: PostgresSetting) -> String? {
        if ManagedSettings(instance: self).manages(setting.name) || Self.placement.contains(setting.name) {
            return "matriarchd sets it itself, as failover depends on it"
        }
        if setting.name == "db_user_namespace" {
            return "it changes the name of every role, so no role could log in"
        }
        if setting.name == "recovery_min_apply_delay" {
            return
                "set cluster-wide, it would leave no standby able to take over: set it in "
                + "postgresql.conf on one standby"
        }
        if setting.name == "max_connections", let wanted = Int(setting.value),
            wanted <= ManagedSettings.reservedConnections
        {
            return "\(ManagedSettings.reservedConnections) are kept for superusers: it must be more"
        }
        guard Self.libraries.contains(setting.name) else { return nil }
        return missingLibrary(in: setting.value).map {
            "the library \($0) is not installed here, and Postgres would not start: install its package"
        }
    }

    /// The first of a setting's list of libraries that is not installed here.
    func missingLibrary(in list: String) -> String? {
        list.split(separator: ",").map(Self.unquoted).first { !isInstalled($0) }
    }

    private static func unquoted(_ word: Substring) -> String {
        String(word.drop { $0 == " " || $0 == "\"" }.prefix { $0 != " " && $0 != "\"" })
    }

    private func isInstalled(_ library: String) -> Bool {
        if library.isEmpty { return true }
        // These are Debian's directory and that of a build whose prefix does not name Postgres.
        let paths = ["lib", "lib/postgresql"].flatMap { name in
            let own = "\(Files.directory(of: binDirectory))/\(name)"
            let path = library.replacing("$libdir", with: own)
            return path.contains("/") ? [path] : ["\(own)/\(path)", "\(own)/plugins/\(path)"]
        }
        return paths.contains { Files.exists($0) || Files.exists($0 + ".so") }
    }

    /// "… FATAL:  invalid value …" without the time, the process and the exit code before it.
    static func complaint(in text: String) -> String {
        let parts = text.split(separator: " | ").map { line in
            ["FATAL:  ", "HINT:  ", "DETAIL:  "].compactMap { line.firstRange(of: $0)?.upperBound }.first
                .map { String(line[$0...]) } ?? String(line)
        }
        return parts.joined(separator: " ")
    }

    /// A library that fails when a session loads it keeps everybody out. A start does not tell.
    private func objection(toSessionsWith settings: [PostgresSetting], until deadline: Int64) -> String? {
        let libraries = settings.filter { Self.sessionLibraries.contains($0.name) }
        // If logins fail without the libraries too, the trial can learn nothing.
        if libraries.isEmpty || (try? openSession(until: deadline)) == nil { return nil }
        var parameters = localParameters
        for library in libraries {
            parameters["options"]? += SessionOptions.setting(library.name, to: library.value)
        }
        do throws(PostgresError) {
            _ = try openSession(with: parameters, until: deadline)
            return nil
        } catch { return error.state == nil ? nil : "sessions would end with it: \(error.message)" }
    }

    private func look(_ names: [String], _ trial: inout SettingsTrial, until deadline: Int64) {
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
            let known = Set(rows.cells.compactMap { $0[0] })
            // A name with a dot belongs to an extension, which may not be loaded.
            trial.unknown = names.filter { !known.contains($0) && !$0.contains(".") }
        } catch {
            // Only secondary information is missing then, and the status shows it later.
            Log.info("the agent can't query the settings of Postgres", [("error", "\(error)")])
        }
    }
}

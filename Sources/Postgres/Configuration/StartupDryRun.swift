internal import Config
internal import Glibc
internal import Platform
internal import Supervision

/// Tests whether this member's Postgres would start with its settings, access rules, certificates and
/// libraries, either as they are now or after a proposed change. The test starts a *trial server*, which is a
/// temporary Postgres without data (docs/internals/postgres.md: Trial servers).
struct StartupDryRun {
    /// The change of settings that `matriarch config set` or `matriarch config reset` is about to make.
    struct ProposedSettingsChange: Equatable {
        var set: [PostgresSetting] = []
        var reset: [String] = []
        /// The new value of Matriarch's setting `tls`. It is nil if that setting does not change.
        var tls: Bool?

        var names: [String] { self.set.map(\.name) + reset }

        func touches(_ name: String) -> Bool { names.contains(name) }
    }

    let change: ProposedSettingsChange
    /// The value that each setting would have in the configuration files after the change, keyed by name.
    let values: [String: String]

    private let server: TrialServer
    /// The lines of postgresql.conf and of all files that it includes, without the settings that the change
    /// resets. It is nil if the trial server should read the original files instead, so that its error
    /// messages name those files.
    private let main: [SettingLine]?
    /// The lines of postgresql.auto.conf, followed by the new values. The new values come last, so that they
    /// are tested even if ALTER SYSTEM overrides them on this member.
    private let automatic: [SettingLine]

    private var instance: PostgresInstance { server.instance }

    /// The settings that hold a path relative to the data directory (unless the path is absolute), each with
    /// its default value.
    private static let files = [
        ("ssl_cert_file", "server.crt"), ("ssl_key_file", "server.key"), ("ssl_ca_file", ""),
        ("ssl_crl_file", ""), ("ssl_crl_dir", ""), ("ssl_dh_params_file", ""),
    ]
    /// Libraries that Postgres loads only after startup, and that the trial server therefore preloads. A
    /// standby cannot stream without libpqwalreceiver, and few sessions work without plpgsql.
    private static let lateLibraries = ["libpqwalreceiver", "$libdir/plpgsql"]

    static func isPossible(at instance: PostgresInstance) -> Bool {
        ["postgresql.conf", "PG_VERSION", "global/pg_control"].allSatisfy { Files.exists(instance.data($0)) }
    }

    init(_ server: TrialServer, after change: ProposedSettingsChange = ProposedSettingsChange()) {
        (self.server, self.change) = (server, change)
        let (path, automaticPath) = (
            server.instance.data("postgresql.conf"), server.instance.data("postgresql.auto.conf")
        )
        // Read errors are ignored here. If a file cannot be read, the trial server reports the reason.
        let lines = try? SettingLine.flattened(SettingLine.all(in: path), of: path) { (file: String) in
            let isShared = file.hasSuffix("/" + ClusterSettingsFile.name)
            return try SettingLine.all(in: file).commentingOut(isShared ? Set(change.reset) : [])
        }
        main = change.reset.isEmpty ? nil : lines
        let altered = Files.exists(automaticPath) ? [SettingLine("include", automaticPath)] : []
        automatic =
            ((try? SettingLine.all(in: automaticPath)) ?? altered)
            + change.set.map { SettingLine($0.name, $0.value) }
        values = ((lines ?? []) + automatic).values
    }

    /// Runs the test, and returns the error with which Postgres would fail. Returns nil if Postgres would
    /// start.
    ///
    /// - Throws: If the test was inconclusive, for example because the trial server timed out.
    func failure() throws -> String? {
        guard let failure = try attempt() else { return nil }
        // The agent may have rewritten the configuration files after `init` read them and before the trial
        // server did. If the values have changed, the test is repeated.
        let fresh = StartupDryRun(server, after: change)
        return fresh.values == values ? failure : try fresh.attempt()
    }

    private func attempt() throws -> String? {
        let program = instance.program("postgres")
        guard access(program, X_OK) == 0 else {
            return "\(SystemError(call: "execv", code: errno, detail: program))"
        }
        return try server.inDirectory { directory in
            let handshake = try TrialHandshake(for: change, at: instance, in: directory)
            let settings = try prepare(directory, tls: handshake?.lines ?? [])
            var (refusal, isSocketOpen) = (PostgresError?.none, true)
            let run = try server.run(
                in: directory, settings + failureReproducingSettings + (handshake?.settings ?? [])
            ) {
                refusal = handshake?.refusal(until: server.deadline)
                let port = handshake.map { Int($0.port) } ?? instance.port
                isSocketOpen = access("\(directory)/.s.PGSQL.\(port)", W_OK) == 0 || errno != EACCES
            }
            if let exit = run.failure {
                let reason = Self.reason(in: run.serverLog) ?? "Postgres exited at startup: \(exit)"
                // Another process took the TCP port that was chosen for the TLS handshake test. That says
                // nothing about the settings, so the test is inconclusive.
                if reason.contains("could not create any TCP/IP sockets") {
                    throw PostgresError.refused("the trial server", reason)
                }
                return SharedLibraryLocator.withRemedy(
                    reason.replacing(directory, with: instance.dataDirectory))
            }
            if let refusal { return try TrialHandshake.reason(for: refusal, in: run.serverLog) }
            if !isSocketOpen {
                return "unix_socket_permissions would deny \(CurrentUser.name) access to Postgres' socket"
            }
            return try lackOfMemory(in: directory, settings)
        }
    }

    /// Writes the trial server's configuration files. Values that may be secrets go into these files, because
    /// every user of the machine can see command-line arguments.
    ///
    /// - Returns: The settings to pass on the trial server's command line.
    private func prepare(_ directory: String, tls: [SettingLine]) throws -> [(String, String)] {
        try Files.overwrite(
            directory + "/postgresql.auto.conf", SettingLine.text(of: automatic + relocated + tls))
        var configuration = instance.data("postgresql.conf")
        if let main {
            configuration = directory + "/postgresql.conf"
            try Files.overwrite(configuration, SettingLine.text(of: main))
        }
        var settings = try ManagedSettings(instance: instance).commandLine.filter {
            !["listen_addresses", "unix_socket_directories", "fsync"].contains($0.0)
        }
        // The member's access rules are replaced by a dummy file in two cases. A change of settings is tested
        // independently of the rules. And a missing pg_hba.conf is no error, because the agent writes that
        // file before a real start.
        if change != ProposedSettingsChange() || !Files.exists(AccessFileGenerator.hbaFile(instance)) {
            try Files.replace(directory + "/pg_hba.conf", "local all all reject\n")
            settings.append(("hba_file", directory + "/pg_hba.conf"))
        }
        let level = values["wal_level"]?.lowercased() == "logical" ? "logical" : "replica"
        return settings + [("config_file", configuration), ("wal_level", level)]
    }

    /// Overrides for the settings that depend on the data directory, such as relative paths. The trial server
    /// runs in another directory, so the overrides point back to the member's real data directory.
    private var relocated: [SettingLine] {
        var lines = Self.files.compactMap { name, fallback -> SettingLine? in
            let value = values[name] ?? fallback
            return value.isEmpty ? nil : SettingLine(name, instance.absolute(value))
        }
        if let command = values["ssl_passphrase_command"], !command.isEmpty {
            let place = instance.dataDirectory.shellQuoted.replacing("%", with: "%%")
            lines.append(SettingLine("ssl_passphrase_command", "cd \(place); \(command)"))
        }
        let archiver = change.touches("archive_library") ? values["archive_library"] : nil
        let libraries = [values["shared_preload_libraries"], archiver].flatMap {
            SharedLibraryLocator.names(in: $0 ?? "")
        }
        .map { SharedLibraryLocator.isRelative($0) ? instance.data($0) : $0 }
        let list = (libraries + Self.lateLibraries).map { "\"\($0)\"" }.joined(separator: ",")
        return lines + [SettingLine("shared_preload_libraries", list)]
    }

    /// Settings that make the trial server reproduce a startup failure that it would otherwise miss. A trial
    /// server normally uses neither huge pages nor the logging collector. Each is turned on only if it is
    /// certain to fail, so that the operator gets Postgres's own error message.
    private var failureReproducingSettings: [(String, String)] {
        var settings: [(String, String)] = []
        if needsHugePages, Self.hugeMegabytes == 0 { settings.append(("huge_pages", "on")) }
        let place = instance.absolute(values["log_directory"] ?? "log")
        // Postgres creates the last path component of `log_directory` if it is missing. In that case the
        // parent directory must be writable.
        let holder = Files.directory(of: "\(place)/\(values["log_filename"] ?? "postgresql.log")")
        let needed = holder == place && !Files.exists(place) ? Files.directory(of: place) : holder
        if OperatorTLSSettings.isTrue(values["logging_collector"]), !needed.contains("%"),
            !Files.isDirectory(needed) || access(needed, W_OK | X_OK) != 0,
            Files.exists(place) || holder == place
        {
            settings += [("logging_collector", "on"), ("log_directory", place)]
        }
        return settings
    }

    // MARK: Shared memory

    private var needsHugePages: Bool { OperatorTLSSettings.isTrue(values["huge_pages"]) }

    /// Returns an error message if Postgres would need more shared memory than this machine has, and nil
    /// otherwise. Postgres itself computes the required size. Version 14 cannot do so, and on that version
    /// only `shared_buffers` is counted.
    private func lackOfMemory(in directory: String, _ settings: [(String, String)]) throws -> String? {
        let available = needsHugePages ? Self.hugeMegabytes : Self.megabytes(of: ["MemTotal:", "SwapTotal:"])
        guard let available else { return nil }
        // Postgres prints `shared_buffers` in blocks of 8 kB.
        let (name, unitsPerMegabyte) =
            instance.version.major >= 15 ? ("shared_memory_size", 1) : ("shared_buffers", 128)
        let (exit, output, error) = try ChildProcess.run(
            instance.program("postgres"),
            server.arguments(in: directory, settings) + ["-C", name],
            environment: TemporaryPostgresServer.environment, until: server.deadline)
        guard exit.isSuccess, let units = Int(output.filter { !$0.isWhitespace }) else {
            if server.deadline.isPast { throw PostgresError(.timedOut, "the trial server") }
            return Self.reason(in: error)
        }
        let needed = units / unitsPerMegabyte
        guard needed > available else { return nil }
        return "Postgres would need \(needed) MB of shared memory, and this machine has \(available) MB of "
            + (needsHugePages ? "huge pages: raise vm.nr_hugepages" : "memory and swap: lower shared_buffers")
    }

    /// The total size of this machine's huge pages, in megabytes. It is nil if the kernel allocates
    /// additional huge pages on demand.
    static var hugeMegabytes: Int? {
        let surplus = (try? Files.readText("/proc/sys/vm/nr_overcommit_hugepages")) ?? "0"
        return surplus.hasPrefix("0") ? megabytes(of: ["Hugetlb:"]) ?? 0 : nil
    }

    private static func megabytes(of names: [Substring]) -> Int? {
        let rows = ((try? Files.readText("/proc/meminfo")) ?? "").split(separator: "\n").map {
            $0.split(separator: " ")
        }
        let sizes = rows.filter { $0.count > 1 && names.contains($0[0]) }.compactMap { Int($0[1]) }
        return sizes.isEmpty ? nil : sizes.reduce(0, +) >> 10
    }

    // MARK: Error messages

    /// Extracts the postmaster's errors from `serverLog`, including their detail lines, and joins them into
    /// one message with secrets hidden. Returns nil if the log has no error.
    private static func reason(in serverLog: String) -> String? {
        var (parts, isKept) = ([String](), false)
        for line in serverLog.split(separator: "\n") {
            guard
                let (_, state, level, text) = line.wholeMatch(of: #/postmaster (\w{5}) ([A-Z]+):  (.*)/#)?
                    .output
            else {
                // Some of Postgres's early checks, and the dynamic linker, write their errors without the log
                // line prefix.
                if line.contains(#/^\S*postgres: /#) { parts.append(SecretSettings.hidden(in: line)) }
                continue
            }
            if !["DETAIL", "HINT", "CONTEXT"].contains(level) {
                // SQLSTATE 53400 (configuration limit exceeded) is ignored. It appears because a trial server
                // has no slots for background workers.
                let isError =
                    !["00000", "53400"].contains(state) || text.contains(#/^could not |does not exist/#)
                isKept = ["FATAL", "PANIC"].contains(level) || level == "LOG" && isError
            }
            guard isKept else { continue }
            let mayHoldSecret = text.contains(#/LDAP URL|RADIUS secret/#)
            parts.append(
                mayHoldSecret ? TrialServer.withoutValues(String(text)) : SecretSettings.hidden(in: text))
        }
        return parts.isEmpty ? nil : String(parts.joined(separator: "; ").prefix(600))
    }
}

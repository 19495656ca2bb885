internal import Config
internal import Platform
internal import Postgres

/// Predicts which Postgres parameters will have a different value in `pg_settings` once an agent runs the
/// data that `matriarch adopt` takes over.
struct SettingDifferences {
    private let settings: AdoptedSettings
    private let terms: AdoptionNodeSettings
    private let isStandby: Bool
    /// The running server's value of each parameter, and whether that value comes from a configuration file.
    /// It is empty if there is no session on the server.
    private var running: [String: (value: String, isFromFile: Bool)] = [:]

    private var instance: PostgresInstance { settings.place.instance }
    private var assigned: [String: String] { settings.assigned }

    private static let byAgent = "(set by the agent)"
    /// The base unit of each agent-managed parameter that has a unit.
    private static let units = [
        "wal_keep_size": "MB", "max_slot_wal_keep_size": "MB", "wal_retrieve_retry_interval": "ms",
        "wal_sender_timeout": "ms", "wal_receiver_timeout": "ms", "wal_receiver_status_interval": "s",
    ]
    /// Postgres' default values for the parameters that the adoption removes. Parameters whose default is
    /// empty are not listed.
    private static let defaults = [
        "stats_temp_directory": "pg_stat_tmp", "recovery_target_inclusive": "on",
        "recovery_target_action": "pause",
    ]

    init(_ settings: AdoptedSettings, _ terms: AdoptionNodeSettings, isStandby: Bool) throws {
        (self.settings, self.terms, self.isStandby) = (settings, terms, isStandby)
        let question = """
            select lower(name), reset_val, source = 'configuration file' from pg_settings
            where source in ('default', 'configuration file', 'command line', 'environment variable')
            """
        for row in try settings.server.ask(question).cells {
            running[row[0] ?? ""] = (row[1] ?? "", row[2] == "t")
        }
    }

    private func now(_ name: String) throws -> String {
        try running[name]?.value ?? settings.configured(name)
    }

    func all() throws -> [AdoptionReport.Difference] {
        var after = try edited()
        for name in AdoptedSettings.droppedKeys where assigned[name] != nil {
            after[name] = Self.defaults[name] ?? ""
        }
        for name in AdoptedSettings.fileKeys { after[name] = settings.relocated(name) ?? after[name] }
        after.merge(try managed()) { $1 }
        after.merge(tls) { $1 }
        return try after.sorted { $0.key < $1.key }.compactMap { name, value in
            let (before, afterwards) = (Self.withUnit(try now(name), name), Self.withUnit(value, name))
            if before == afterwards { return nil }
            let isSecret = name.hasSuffix("_conninfo") || name.hasSuffix("_command")
            let shown = [before, afterwards].map {
                isSecret && !$0.isEmpty && $0 != Self.byAgent ? SecretSettings.placeholder : $0
            }
            return AdoptionReport.Difference(setting: name, now: shown[0], afterwards: shown[1])
        }
    }

    private static func withUnit(_ value: String, _ name: String) -> String {
        Int(value) ?? 0 > 0 ? value + (units[name] ?? "") : value
    }

    /// Returns the values from the configuration files that the running server may not have loaded yet.
    /// Parameters with a dot in their name are skipped, because only the extension that defines them can
    /// interpret their values.
    private func edited() throws -> [String: String] {
        var values: [String: String] = [:]
        for (name, row) in running
        where !name.contains(".") && assigned[name] != row.value && (row.isFromFile || assigned[name] != nil)
        {
            let value = try settings.configured(name)
            // A buffer size of -1 or 0 is skipped, because Postgres computes the real size at startup.
            if !(name.hasSuffix("_buffers") && ["-1", "0"].contains(value)) { values[name] = value }
        }
        return values
    }

    private func managed() throws -> [String: String] {
        var values = ManagedSettings(instance: instance).predictedValues(
            lease: terms.lease, for: settings.place.old, isPrimary: !isStandby, assigned: assigned)
        for name in values.keys where settings.kept.values[name] != nil {
            values[name] = try settings.configured(name)
        }
        values["config_file"] = instance.data("postgresql.conf")
        values["data_directory"] = instance.dataDirectory
        if settings.hasDefaultHostsFile { values["hosts_file"] = instance.data("pg_hosts.conf") }
        for name in ["primary_conninfo", "primary_slot_name"] { values[name] = isStandby ? Self.byAgent : "" }
        if terms.synchronousMode != "off" || isStandby { values["synchronous_standby_names"] = Self.byAgent }
        if terms.synchronousMode != "off", try !["on", "remote_apply"].contains(now("synchronous_commit")) {
            values["synchronous_commit"] = "on"
        }
        if try settings.configured("wal_level") == "minimal" { values["wal_level"] = "replica" }
        let required = try isStandby ? ControlData.read(settings.place.old).required : [:]
        var least = ["max_replication_slots": ManagedSettings.slots, "max_wal_senders": 0]
        for name in least.keys { least[name] = settings.kept.number(name) ?? least[name] }
        for (name, floor) in least.merging(required, uniquingKeysWith: max) {
            values[name] = String(max(floor, try settings.number(name)))
        }
        return values
    }

    /// The TLS parameters that the agent will set. They mirror what `TLSPlan` produces.
    private var tls: [String: String] {
        guard terms.wantsTLS else { return instance.replicationTLS?.settings ?? [:] }
        let files = TLSFiles(instance)
        var values = ["ssl": "on", "ssl_ca_file": files.trusted]
        for (name, usual) in [("ssl_cert_file", "server.crt"), ("ssl_key_file", "server.key")] {
            let own = settings.relocated(name) ?? assigned[name] ?? usual
            values[name] = hasOwnCertificate ? instance.absolute(own) : files.server
        }
        return values
    }

    private var hasOwnCertificate: Bool {
        let old = settings.place.old
        guard let path = assigned["ssl_cert_file"], !path.isEmpty else {
            return OperatorTLSSettings.isTrue(assigned["ssl"]) && Files.exists(old.data("server.crt"))
        }
        return !path.contains("ssl-cert-snakeoil") && Files.exists(old.absolute(path))
    }

    // MARK: Notes for the operator

    func notes() throws -> [String] {
        var notes = try portNotes() + fileNotes()
        notes.append(
            "computed parameters such as shared_memory_size are not listed, but change with the "
                + "settings above")
        if assigned["max_slot_wal_keep_size"] == nil {
            notes.append(
                "a replication slot loses its WAL if that WAL fills the disk. To use another limit, or no "
                    + "limit (-1), set max_slot_wal_keep_size before you adopt")
        }
        if try now("archive_mode") != "off" {
            notes.append(
                "WAL archiving continues on whichever member is the primary, so every member needs "
                    + "the archive command and access to the archive"
            )
        }
        if let names = assigned["synchronous_standby_names"], !names.isEmpty {
            notes.append(
                "commits currently wait for synchronous standbys (\(names)). "
                    + "\(Self.waiting(in: terms.synchronousMode))"
            )
        }
        return notes
    }

    private static func waiting(in mode: String) -> String {
        let strict = ". To make commits wait even if standbys fail, set synchronous_mode to quorum_strict"
        let strictWaiting =
            "replication is asynchronous until a standby has joined the cluster. After that, commits wait "
            + "for standbys that have joined"
        return "Matriarch's synchronous_mode is '\(mode)', so after the adoption "
            + ([
                "off": "commits will not wait" + strict,
                "auto": "replication is asynchronous until a standby that could be promoted has caught "
                    + "up. After that it is synchronous, but can fall back to asynchronous when "
                    + "standbys fail"
                    + strict,
                "quorum": "replication is asynchronous until a standby has joined the cluster. After that "
                    + "it is synchronous, but can fall back to asynchronous when standbys fail" + strict,
            ][mode] ?? strictWaiting)
    }

    private func portNotes() throws -> [String] {
        var notes = ["Postgres will listen on port \(instance.port) (previously \(try now("port")))"]
        if terms.proxyPort != 0 {
            notes[0] += ". On every node, port \(terms.proxyPort) is the proxy, which routes to the primary"
        }
        let previous = try now("listen_addresses")
        if !["*", instance.listenAddresses].contains(previous) {
            notes.append(
                "listen_addresses changes from '\(previous)' to '\(instance.listenAddresses)', so "
                    + "clients may be able to connect from networks that could not reach Postgres before. "
                    + "To keep them out, use the access rules or Matriarch's setting listen_address")
        }
        return try notes + [socketNote()]
    }

    private func socketNote() throws -> String {
        let usual = SocketLinks.usualDirectory
        let clients = "clients and jobs that use a Unix socket, such as those of pg_cron,"
        if let directory = terms.proxySocketDirectory {
            return
                "\(clients) will need an access rule for 127.0.0.1 instead of a rule of type local. "
                + "The reason is that the proxy serves the socket in \(directory) (port "
                + "\(terms.proxyPort)), and forwards its connections to the primary over TCP"
        }
        let place = terms.mayShareMachine ? "" : ", and linked from \(usual)"
        return "the Unix socket will be in \(instance.socketDirectory)\(place) (previously in "
            + "\(try now("unix_socket_directories"))): \(clients) will fail if they look in any other "
            + "directory"
    }

    private func fileNotes() -> [String] {
        let outside = AdoptedSettings.fileKeys.sorted().compactMap { name -> String? in
            guard let path = settings.relocated(name) ?? assigned[name], path.hasPrefix("/"),
                !path.hasPrefix(instance.dataDirectory + "/"), !path.contains("ssl-cert-snakeoil")
            else { return nil }
            return "\(path) (\(name))"
        }
        return outside.isEmpty
            ? []
            : [
                "every member needs these paths, which are outside the data directory and are not "
                    + "copied by a clone: " + outside.joined(separator: ", ")
            ]
    }
}

internal import Glibc
internal import Platform
internal import Supervision

/// Finds the files, libraries and locales that the settings of a clone's source server refer to and that this
/// machine lacks.
struct SettingsPrerequisiteCheck {
    let plan: ClonePlan
    let instance: PostgresInstance
    let source: Connection

    private static let preloads = ["shared", "session", "local"].map { $0 + "_preload_libraries" }
    private static let locales = ["lc_messages", "lc_monetary", "lc_numeric", "lc_time"]
    /// The settings for TLS files. With `ssl` on, Postgres does not start if one of the configured files is
    /// unreadable.
    private static let certificates = ["ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file"]
    private static let otherFiles = ["ssl_crl_dir", "ssl_dh_params_file", "krb_server_keyfile"]

    /// Returns the missing prerequisites. If Postgres does not start with the cluster-wide settings, the
    /// agent starts it without them. So a prerequisite is vital, and blocks the clone, only if Postgres would
    /// fail to start both with and without the cluster-wide settings.
    func lacks() throws -> [MissingPrerequisite] {
        var files = PostCloneSettingsReader(source: source, dataDirectory: instance.dataDirectory)
        let main = try files.values(in: "postgresql.conf")
        var altered = try files.values(in: "postgresql.auto.conf")
        for name in OperatorTLSSettings.replaceable
        where altered[name]?.contains("/\(TLSFiles.directoryName)/") == true {
            altered[name] = altered["matriarch.\(name)"]
        }
        let shared = Dictionary(plan.configuration.settings.map { ($0.name, $0.value) }) { $1 }
        let wanted = lacks(under: main.merging(shared) { $1 }.merging(altered) { $1 }, files)
        let canFallBack = !lacks(under: main.merging(altered) { $1 }, files).contains(where: \.isVital)
        return files.missing.map {
            MissingPrerequisite(text: "\($0) (included by the settings)", isVital: true)
        }
            + wanted.map { MissingPrerequisite(text: $0.text, isVital: $0.isVital && !canFallBack) }
    }

    private func lacks(under values: [String: String], _ files: PostCloneSettingsReader)
        -> [MissingPrerequisite]
    {
        let locales = Self.locales.compactMap { key in
            values[key].flatMap { name in
                Locales.isMissing(name)
                    ? MissingPrerequisite(text: "the locale \(name) (\(key))", isVital: true) : nil
            }
        }
        return missingFiles(values, files) + missingLibraries(values) + locales
    }

    private func missingFiles(_ values: [String: String], _ files: PostCloneSettingsReader)
        -> [MissingPrerequisite]
    {
        func path(_ key: String) -> String? { values[key].flatMap { $0.isEmpty ? nil : files.outside($0) } }
        func unreadable(_ keys: [String], isVital: Bool) -> [MissingPrerequisite] {
            keys.compactMap { key in
                guard let path = path(key), access(path, R_OK) != 0 else { return nil }
                return MissingPrerequisite(
                    text: "\(path) (\(key)), readable by \(CurrentUser.name)", isVital: isVital)
            }
        }
        let stage = plan.configuration.security?.tls ?? .off
        let keys = Self.certificates.filter { instance.replicationTLS(at: stage)?.settings[$0] == nil }
        var lacks = unreadable(Self.otherFiles, isVital: false)
        if stage == .off {
            if OperatorTLSSettings.isTrue(values["ssl"]) { lacks += unreadable(keys, isVital: true) }
        } else {
            // Without these files Postgres would start with the certificate that the agents issue. If the
            // source presents the operator's certificate, clients that verify it would reject this member.
            let isPlaceholder = values["ssl_cert_file"]?.contains("ssl-cert-snakeoil") == true
            lacks += unreadable(
                keys.filter { !isPlaceholder || !["ssl_cert_file", "ssl_key_file"].contains($0) },
                isVital: plan.source.tls?.isOwnCertificate == true)
        }
        // Postgres creates a missing log directory, but not its parent, so the parent must be writable.
        if OperatorTLSSettings.isTrue(values["logging_collector"]), let path = path("log_directory"),
            access(Files.exists(path) ? path : Files.directory(of: path), W_OK) != 0
        {
            lacks.append(
                MissingPrerequisite(
                    text: "\(path) (log_directory), writable by \(CurrentUser.name)", isVital: true))
        }
        if let path = path("stats_temp_directory"), access(path, W_OK) != 0 {
            lacks.append(
                MissingPrerequisite(
                    text: "\(path) (stats_temp_directory), writable by \(CurrentUser.name)", isVital: false))
        }
        return lacks
    }

    private func missingLibraries(_ values: [String: String]) -> [MissingPrerequisite] {
        let libraries = SharedLibraryLocator(instance, path: values["dynamic_library_path"])
        let archiver = plan.configuration.backup == nil ? ["archive_library"] : []
        return (Self.preloads + archiver).flatMap { key in
            libraries.missing(in: values[key] ?? "", of: key).map {
                MissingPrerequisite(text: "the library \($0) (\(key))", isVital: Self.preloads.contains(key))
            }
        }
    }
}

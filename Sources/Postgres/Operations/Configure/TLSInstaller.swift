internal import Config
internal import Glibc
internal import Issuing
internal import Platform
internal import Supervision

/// Writes the certificates and the Postgres settings that the cluster setting `tls` requires, and makes a
/// running Postgres load them (docs/internals/security.md).
struct TLSInstaller {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }
    private var files: TLSFiles { TLSFiles(instance) }

    /// The time after a reload within which a TLS handshake must show the new certificate.
    private static let reloadTimeout = Duration.seconds(3)

    func prepareStart(_ configuration: ManagedConfiguration) throws {
        try write(configuration, by: nil)
        try remove([files.awaited, files.unloaded])
    }

    /// Writes the TLS files for a running Postgres, and signals Postgres to reload if it has not loaded the
    /// current files yet.
    func install(_ configuration: ManagedConfiguration, by session: Connection) throws {
        try write(configuration, by: session)
        if Files.exists(files.unloaded) { try Postmaster.find(instance)?.signal(SIGHUP) }
    }

    /// Brings the TLS files up to date. If they are up to date already, no certificate is issued and the
    /// server's files are not rewritten.
    ///
    /// - Parameter session: A session on the local Postgres; nil if Postgres is stopped.
    private func write(_ configuration: ManagedConfiguration, by session: Connection?) throws {
        guard let security = configuration.security else { return }
        let shared = Dictionary(configuration.settings.map { ($0.name, $0.value) }) { $1 }
        let own = OperatorTLSSettings(instance, shared: shared)
        guard security.tls != .off else {
            try alter(TLSPlan.alterations(own, replacing: [:]), by: session)
            return try remove([files.settings, files.awaited, files.unloaded])
        }
        try ReplicationClientTLS(instance).install(
            security.keys, role: configuration.credentials.replicationRole)
        let plan = try TLSPlan(security.tls, own, instance, isRunning: session != nil)
        let failure = plan.failures.isEmpty ? nil : plan.failures.joined(separator: "; ")
        context.note(failure, ifNewAbout: "certificates")

        let authority = ClusterCertificateAuthority(security.keys)
        let names =
            ["localhost", "127.0.0.1", "::1"] + configuration.memberAddresses + configuration.memberNames
            + security.tlsNames
        let (server, trusted) = (TLSFiles.PEMBundle(files.server), TLSFiles.PEMBundle(files.trusted))
        let serverDigest = authority.digest(of: ["\(plan.state.period)"] + names)
        let withFormer = security.keys.isFormerValid
        let trustedDigest = authority.digest(of: ["\(withFormer)"])
        if server.isMade(from: serverDigest), trusted.isMade(from: trustedDigest), plan.isInstalled { return }

        try Files.replace(files.unloaded, "")
        if !trusted.isMade(from: trustedDigest) || files.state?.stage != security.tls {
            try Files.replace(files.awaited, "")
        }
        if !server.isMade(from: serverDigest) {
            let end = plan.state.period * TLSFiles.renewal + TLSFiles.lifetime
            try server.write(digest: serverDigest, authority.server(names: names, until: end))
        }
        let roots = try authority.roots(withFormer: withFormer)
        let lists = try authority.emptyRevocationLists(withFormer: withFormer)
        try trusted.write(digest: trustedDigest, roots + lists, others: plan.otherAuthorities)
        try Files.replace(files.settings, plan.settingsText)
        try alter(plan.alterations, by: session)
    }

    /// Waits until a TLS handshake shows that Postgres has loaded the new files. The check is needed because
    /// Postgres keeps using the old files if any TLS setting is wrong.
    ///
    /// - Throws: A timeout is thrown only if other members depend on the new files, and is otherwise just
    ///   reported. A primary must accept writes even if it can't renew its certificate.
    func awaitLoad() throws {
        guard Files.exists(files.unloaded) else { return }
        let isLoaded = try Deadline.poll(for: Self.reloadTimeout, every: .milliseconds(20)) {
            if isServed() { return true }
            try context.cancellation.check("loading certificates")
            return false
        }
        if !isLoaded {
            let problem =
                "Postgres has not loaded its new TLS files. Search the server log for "
                + "\"SSL configuration was not reloaded\"; the lines before it give the reason"
            if Files.exists(files.awaited) { throw PostgresError.refused("loading certificates", problem) }
            context.note(problem)
        }
        try remove([files.awaited, files.unloaded])
    }

    private func isServed() -> Bool {
        let certificate = SettingLine.operatorValues(in: files.settings)["ssl_cert_file"] ?? files.server
        let port = UInt16(clamping: instance.port)
        return SocketAddress.listening(on: instance.listenAddresses, port: port).contains { address in
            guard let socket = try? Sockets.connectBlocking(to: address, timeout: .seconds(2)) else {
                return false
            }
            defer { close(socket) }
            return CertificateCheck.isServed(on: socket, certificate: certificate, authorities: files.trusted)
        }
    }

    private func alter(_ changes: [(name: String, value: String?)], by session: Connection?) throws {
        let question = "select current_setting('allow_alter_system', true)"
        for (name, value) in changes {
            if let session, try session.query(question, until: context.deadline).value != "off" {
                try SettingOverrides(instance: instance, session: session, deadline: context.deadline)
                    .alter(name, to: value)
            } else {
                try context.settings.setInAutomaticFile(name, to: value)
            }
            if name == "ssl" { SettingsReload(context: context).noteRemoved([name]) }
        }
    }

    private func remove(_ paths: [String]) throws {
        for path in paths where Files.exists(path) { try Files.removeDurably(path) }
    }
}

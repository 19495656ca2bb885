internal import Config
internal import Platform
public import Supervision

/// Decides which certificate Postgres should present and which authorities it should trust, given the
/// operator's settings and the stage that the setting `tls` has reached. Computing the plan does not need the
/// cluster's keys.
package struct TLSPlan {
    package private(set) var state: TLSFiles.State
    package private(set) var settings: [String: String]
    /// The certificate authorities that Postgres trusts in addition to the agents' built-in authority, in PEM
    /// form.
    private(set) var otherAuthorities = ""
    /// The changes to make in postgresql.auto.conf, which overrides all other configuration files. A nil
    /// value resets the setting.
    private(set) var alterations: [(name: String, value: String?)] = []
    /// One message for each of the operator's TLS files that is unusable. Each message also says what happens
    /// instead.
    package private(set) var failures: [String] = []

    private let files: TLSFiles

    /// Computes the plan for `stage` from the operator's settings `own`.
    ///
    /// - Parameter isRunning: Whether Postgres is running. A running Postgres keeps an operator's certificate
    ///   that it has already loaded, even if the files have since become unusable. A start would fail with
    ///   such files, so a stopped Postgres gets the built-in certificate instead.
    package init(_ stage: TLSStage, _ own: OperatorTLSSettings, _ instance: PostgresInstance, isRunning: Bool)
        throws
    {
        files = TLSFiles(instance)
        state = TLSFiles.State(stage: stage, isOwnCertificate: false, period: TLSFiles.period)
        settings = ["ssl_ca_file": files.trusted]
        if let former = instance.replicationTLS(at: stage) {
            settings.merge(former.settings) { ours, _ in ours }
            otherAuthorities = try OperatorTLSSettings.text(of: former.authoritiesFile)
            // If `replication_certificates` is only `offer` here, another member may lack the authority of
            // this certificate. Standbys must then treat it like an operator's certificate, which they cannot
            // verify.
            state.isOwnCertificate = !former.isRequired
            return
        }
        let pair = certificate(of: own, keepsLoaded: isRunning && files.state?.isOwnCertificate == true)
        state.isOwnCertificate = pair != nil
        settings["ssl"] = "on"
        settings["ssl_cert_file"] = pair?.certificate ?? files.server
        settings["ssl_key_file"] = pair?.key ?? files.server
        do { otherAuthorities = try own.authorities() } catch {
            failures.append(
                "\(error). Until this is fixed, Postgres accepts no client certificate from applications")
            settings["ssl_crl_file"] = ""
        }
        let replaced = pair == nil ? OperatorTLSSettings.replaceable : ["ssl_ca_file"]
        alterations = Self.alterations(own, replacing: settings.filter { replaced.contains($0.key) })
        if own.automatic["ssl"] != nil, !own.isOn { alterations.append(("ssl", nil)) }
    }

    private mutating func certificate(of own: OperatorTLSSettings, keepsLoaded: Bool) -> OperatorTLSSettings
        .CertificateAndKeyPaths?
    {
        guard own.namesCertificate else { return nil }
        do { return try own.pair() } catch {
            let loaded = keepsLoaded ? SettingLine.operatorValues(in: files.settings) : [:]
            if let certificate = loaded["ssl_cert_file"], let key = loaded["ssl_key_file"] {
                failures.append(
                    "\(error). Until this is fixed, Postgres keeps the certificate that it has loaded")
                return OperatorTLSSettings.CertificateAndKeyPaths(certificate: certificate, key: key)
            }
            failures.append("\(error). Until this is fixed, clients see Matriarch's built-in certificate")
            return nil
        }
    }

    /// Returns the changes to postgresql.auto.conf that replace the operator's ALTER SYSTEM values with those
    /// in `wanted`, and restore the operator's values for all other replaceable settings. The changes are
    /// ordered so that the operator's value is not lost if the agent exits between two of them.
    static func alterations(_ own: OperatorTLSSettings, replacing wanted: [String: String]) -> [(
        name: String, value: String?
    )] {
        OperatorTLSSettings.replaceable.flatMap { name -> [(name: String, value: String?)] in
            let (memo, requested) = ("matriarch.\(name)", own.altered[name])
            let steps: [(name: String, value: String?)] =
                if requested != nil, let value = wanted[name] { [(memo, requested), (name, value)] } else {
                    [(name, requested), (memo, nil)]
                }
            return steps.filter { own.automatic[$0.name] != $0.value }
        }
    }

    var settingsText: String {
        state.line + settings.map { "\($0) = \($1.asSettingValue)\n" }.sorted().joined()
    }

    /// Whether the files on disk match this plan, as far as that can be checked without the cluster's keys.
    var isInstalled: Bool {
        alterations.isEmpty && (try? Files.readText(files.settings)) == settingsText
            && TLSFiles.PEMBundle(files.trusted).ends(with: otherAuthorities) && Files.exists(files.server)
    }
}

extension PostgresInstance {
    /// Warnings for `matriarch doctor` about the operator's TLS files that Postgres cannot use. Reading this
    /// property blocks on file I/O.
    public var tlsFindings: [DiagnosticFinding] {
        guard let stage = TLSFiles(self).state?.stage else { return [] }
        let remedy = "repair the TLS file or its setting, then run: select pg_reload_conf()"
        do {
            return try TLSPlan(stage, OperatorTLSSettings(self), self, isRunning: true).failures.map {
                DiagnosticFinding(.warning, "certificate", $0, remedy: remedy)
            }
        } catch {
            return [DiagnosticFinding(.warning, "certificate", "\(error)", remedy: "restart matriarchd")]
        }
    }
}

internal import Config
internal import Platform
public import Supervision

/// What Postgres is to present and to trust at a stage, given the operator's settings. It needs no key.
package struct TLSPlan {
    package private(set) var state: TLSFiles.State
    package private(set) var settings: [String: String]
    /// The authorities that are trusted beside the agents', in PEM form.
    private(set) var otherAuthorities = ""
    /// Changes to postgresql.auto.conf, which wins over every file; a nil value is a reset.
    private(set) var alterations: [(name: String, value: String?)] = []
    /// The operator's files that are not used, and what happens instead.
    package private(set) var failures: [String] = []

    private let files: TLSFiles

    /// - Parameter isRunning: Postgres keeps an operator's certificate that it has loaded, even if the files
    ///   are of no use now. A start would fail with them, so it gets the agents'.
    package init(_ stage: TLSStage, _ own: OperatorTLS, _ instance: PostgresInstance, isRunning: Bool) throws
    {
        files = TLSFiles(instance)
        state = TLSFiles.State(stage: stage, isOwnCertificate: false, period: TLSFiles.period)
        settings = ["ssl_ca_file": files.trusted]
        if let former = instance.replicationTLS(at: stage) {
            settings.merge(former.settings) { ours, _ in ours }
            otherAuthorities = try OperatorTLS.text(of: former.authoritiesFile)
            // Beside a member that only offers its certificate, another may lack that authority.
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
        let replaced = pair == nil ? OperatorTLS.replaceable : ["ssl_ca_file"]
        alterations = Self.alterations(own, replacing: settings.filter { replaced.contains($0.key) })
        if own.automatic["ssl"] != nil, !own.isOn { alterations.append(("ssl", nil)) }
    }

    private mutating func certificate(of own: OperatorTLS, keepsLoaded: Bool) -> OperatorTLS.Pair? {
        guard own.namesCertificate else { return nil }
        do { return try own.pair() } catch {
            let loaded = keepsLoaded ? SettingLine.operatorValues(in: files.settings) : [:]
            if let certificate = loaded["ssl_cert_file"], let key = loaded["ssl_key_file"] {
                failures.append(
                    "\(error). Until this is fixed, Postgres keeps the certificate that it has loaded")
                return OperatorTLS.Pair(certificate: certificate, key: key)
            }
            failures.append("\(error). Until this is fixed, clients see Matriarch's built-in certificate")
            return nil
        }
    }

    /// Replaces these of the operator's values, and puts the others back. In this order no value is lost
    /// when the agent ends between two changes.
    static func alterations(_ own: OperatorTLS, replacing wanted: [String: String]) -> [(
        name: String, value: String?
    )] {
        OperatorTLS.replaceable.flatMap { name -> [(name: String, value: String?)] in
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

    /// Whether the files are as planned, as far as that can be told without the keys.
    var isInstalled: Bool {
        alterations.isEmpty && (try? Files.readText(files.settings)) == settingsText
            && TLSFiles.Bundle(files.trusted).ends(with: otherAuthorities) && Files.exists(files.server)
    }
}

extension PostgresInstance {
    /// The operator's TLS files that Postgres does not use. This call reads files.
    public var tlsFindings: [Finding] {
        guard let stage = TLSFiles(self).state?.stage else { return [] }
        let remedy = "repair the TLS file or its setting, then run: select pg_reload_conf()"
        do {
            return try TLSPlan(stage, OperatorTLS(self), self, isRunning: true).failures.map {
                Finding(.warning, "certificate", $0, remedy: remedy)
            }
        } catch { return [Finding(.warning, "certificate", "\(error)", remedy: "restart matriarchd")] }
    }
}

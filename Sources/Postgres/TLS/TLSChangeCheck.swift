internal import Platform
internal import Supervision

/// Checks whether TLS would still work on this member after a change by `matriarch config set`.
public struct TLSChangeCheck: Hashable, Codable, Sendable {
    /// The new value of Matriarch's setting `tls`. It is nil if that setting does not change.
    var wanted: Bool?
    /// Whether the cluster's access rules have `hostssl` lines, which need TLS.
    var isNeededByRules: Bool

    /// Describes the change to check.
    ///
    /// - Parameter rules: The cluster's access rules in pg_hba.conf syntax, or nil if none are set.
    public init(wanted: Bool? = nil, rules: String? = nil) {
        self.wanted = wanted
        isNeededByRules = (rules ?? "").split(whereSeparator: \.isNewline).contains { line in
            line.drop { $0.isWhitespace || $0 == "\"" }.hasPrefix("hostssl")
        }
    }

    func refusal(to settings: [PostgresSetting], reset: [String], at instance: PostgresInstance) -> String? {
        let touched = (settings.map(\.name) + reset).filter { $0.hasPrefix("ssl") }
        // The check is skipped if the change does not affect TLS. It is also skipped while the member is
        // being cloned, because there are then no configuration files to check.
        guard wanted != nil || !touched.isEmpty, Files.exists(instance.data("postgresql.conf")) else {
            return nil
        }
        let given = Dictionary(settings.map { ($0.name, $0.value) }) { $1 }
        let isOn = wanted ?? (TLSFiles(instance).state != nil)
        let isPlaceholder = OperatorTLSSettings.isPlaceholder(given["ssl_cert_file"])
        var mistakes: [String] = []
        if isOn, let value = given["ssl"], !OperatorTLSSettings.isTrue(value) {
            mistakes.append(
                "ssl can't be turned off while tls is on. To turn TLS off: `matriarch config set tls=off`")
        }
        if isOn, isPlaceholder {
            mistakes.append(
                "ssl_cert_file: this is Debian's self-signed placeholder, which no client can verify. Leave "
                    + "out ssl_cert_file and ssl_key_file, and Postgres keeps its current certificate")
        }
        guard mistakes.isEmpty else { return mistakes.joined(separator: "\n") }
        let kept = OperatorTLSSettings.shared(at: instance).filter { !reset.contains($0.key) }
        let own = OperatorTLSSettings(instance, shared: kept.merging(given) { $1 })
        do {
            let namesPair = given["ssl_cert_file"] != nil || given["ssl_key_file"] != nil
            let halvesPair = touched.contains("ssl_key_file") && own.namesCertificate
            if namesPair || halvesPair, !isPlaceholder { _ = try own.pair(isNew: true) }
            if given["ssl_ca_file"] != nil || given["ssl_crl_file"] != nil { _ = try own.authorities() }
            if given["ssl_dh_params_file"] != nil { try own.checkParametersFile() }
        } catch { return error.description }
        if isOn {
            guard own.preventsReload else { return nil }
            return "ssl_key_file has a passphrase, so Postgres would be unable to reload a new "
                + "certificate. Set "
                + "ssl_passphrase_command_supports_reload=on, or use a key without a passphrase"
        }
        return instance.replicationTLS == nil ? refusalWithoutAgents(own) : nil
    }

    private func refusalWithoutAgents(_ own: OperatorTLSSettings) -> String? {
        guard own.isOn else {
            guard isNeededByRules else { return nil }
            return
                "the access rules have hostssl lines, which need TLS. First change those lines with "
                + "`matriarch access set`. Or use Postgres's own TLS in place of Matriarch's tls setting: "
                + "set ssl=on with ssl_cert_file and ssl_key_file"
        }
        do {
            if !own.hasOnlyPlaceholder { _ = try own.pair() }
            _ = try own.authorities()
            return nil
        } catch {
            let remedy =
                wanted == false
                ? "add ssl=off" : "run `matriarch config set tls=on`, which uses a built-in certificate"
            return "while Matriarch's setting tls is off, Postgres's setting ssl=on needs a usable "
                + "certificate of your own: \(error). Set ssl_cert_file and ssl_key_file, or \(remedy)"
        }
    }
}

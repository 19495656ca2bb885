internal import Config
internal import Glibc
internal import Issuing
package import Platform

/// The Postgres TLS settings that the operator has made in postgresql.conf, with `matriarch config set`, or
/// with ALTER SYSTEM. This type also checks whether Postgres could use the files that the settings name.
package struct OperatorTLSSettings {

    /// The paths of a certificate file and of its private key file.
    struct CertificateAndKeyPaths: Equatable {
        let certificate: String
        let key: String
    }

    /// The settings whose value in postgresql.auto.conf the agent may replace. The agent then saves the
    /// operator's value in the same file, under the name `matriarch.NAME`.
    package static let replaceable = ["ssl_cert_file", "ssl_key_file", "ssl_ca_file"]

    private let instance: PostgresInstance
    private let values: [String: String]
    /// All settings in postgresql.auto.conf, including values that the agent has written.
    let automatic: [String: String]
    /// The settings that the operator has made with ALTER SYSTEM. Where the agent has replaced a value, this
    /// dictionary has the operator's original value.
    package let altered: [String: String]

    /// Reads the operator's settings from the configuration files of `instance`.
    ///
    /// - Parameter shared: The cluster-wide settings to assume. If it is nil, they are read from disk.
    package init(_ instance: PostgresInstance, shared: [String: String]? = nil) {
        self.instance = instance
        var values = SettingLine.operatorValues(in: instance.data("postgresql.conf"))
        let hadPlaceholder = Self.removePlaceholder(from: &values)
        automatic = SettingLine.operatorValues(in: instance.data("postgresql.auto.conf"))
        var altered = automatic
        for name in Self.replaceable where automatic[name]?.contains("/\(TLSFiles.directoryName)/") == true {
            altered[name] = automatic["matriarch.\(name)"]
        }
        self.altered = altered
        values = values.merging(shared ?? Self.shared(at: instance)) { $1 }.merging(altered) { $1 }
        isPlaceholder = Self.removePlaceholder(from: &values) || hadPlaceholder
        self.values = values
    }

    /// Whether `path` names the self-signed "snakeoil" certificate that Debian's package configures. No
    /// client can verify that placeholder, so it never counts as the operator's certificate.
    static func isPlaceholder(_ path: String?) -> Bool { path?.contains("ssl-cert-snakeoil") == true }

    /// Removes the settings for Debian's placeholder certificate, and returns whether there were any.
    private static func removePlaceholder(from values: inout [String: String]) -> Bool {
        guard isPlaceholder(values["ssl_cert_file"]) else { return false }
        (values["ssl_cert_file"], values["ssl_key_file"]) = (nil, nil)
        return true
    }

    static func shared(at instance: PostgresInstance) -> [String: String] {
        SettingLine.operatorValues(in: instance.data(ClusterSettingsFile.name))
    }

    private let isPlaceholder: Bool

    /// Whether Postgres would read `value` as the Boolean true. Postgres accepts any prefix of "true" and
    /// "yes".
    package static func isTrue(_ value: String?) -> Bool {
        guard let word = value?.lowercased(), !word.isEmpty else { return false }
        return word == "on" || word == "1" || "true".hasPrefix(word) || "yes".hasPrefix(word)
    }

    var isOn: Bool { Self.isTrue(values["ssl"]) }

    /// Whether the only configured certificate is Debian's snakeoil placeholder. Postgres presents that
    /// certificate unless the agent supplies its built-in certificate.
    var hasOnlyPlaceholder: Bool { isPlaceholder && values["ssl_cert_file"] == nil }

    /// Whether the operator has configured their own server certificate, either with `ssl_cert_file` or by
    /// turning on `ssl` with a server.crt in the data directory.
    var namesCertificate: Bool {
        path("ssl_cert_file") != nil || isOn && !isPlaceholder && Files.exists(instance.data("server.crt"))
    }

    private func path(_ name: String) -> String? {
        guard let value = values[name], !value.isEmpty else { return nil }
        return instance.absolute(value)
    }

    private var keyFile: String { path("ssl_key_file") ?? instance.data("server.key") }

    func key() throws(Failure) -> String { try read("ssl_key_file", keyFile) }

    /// Returns the paths of the certificate and key that Postgres would load with these settings, and throws
    /// if the files are unusable.
    ///
    /// - Parameter isNew: Whether the operator is about to put the files into use. If so, a certificate that
    ///   is expired or not yet valid is an error too.
    func pair(isNew: Bool = false) throws(Failure) -> CertificateAndKeyPaths {
        let pair = CertificateAndKeyPaths(
            certificate: path("ssl_cert_file") ?? instance.data("server.crt"), key: keyFile)
        let (certificate, key) = ("ssl_cert_file '\(pair.certificate)'", "ssl_key_file '\(pair.key)'")
        _ = try read("ssl_cert_file", pair.certificate)
        _ = try read("ssl_key_file", pair.key)
        var status = stat()
        let isKnown = stat(pair.key, &status) == 0
        let forbidden: mode_t = status.st_uid == geteuid() ? 0o077 : 0o037
        guard isKnown, [0, geteuid()].contains(status.st_uid), status.st_mode & forbidden == 0 else {
            throw Failure(
                "\(key) must belong to \(CurrentUser.name) with mode 0600, or to root with mode 0640")
        }
        switch CertificateCheck.problem(certificate: pair.certificate, key: isKeyLocked ? nil : pair.key) {
        case nil: return pair
        case .outOfDate(let reason):
            guard isNew else { return pair }
            throw Failure("\(certificate) \(reason). Clients that verify certificates would reject it")
        case .certificate(let reason):
            throw Failure("\(certificate) contains no usable certificate in PEM form: \(reason)")
        case .key:
            throw Failure("\(key) is not a private key in PEM form, or it needs a passphrase")
        case .mismatch: throw Failure("\(key) is not the key of \(certificate)")
        }
    }

    private var isKeyLocked: Bool {
        values["ssl_passphrase_command"]?.isEmpty == false
            && (try? read("ssl_key_file", keyFile))?.contains("ENCRYPTED") == true
    }

    /// Whether Postgres is unable to load new TLS files at a reload. That is the case if the key is encrypted
    /// and `ssl_passphrase_command_supports_reload` is off.
    var preventsReload: Bool { isKeyLocked && !Self.isTrue(values["ssl_passphrase_command_supports_reload"]) }

    /// Returns the contents of `ssl_ca_file`, or an empty string if that setting is not set. Throws if
    /// `ssl_ca_file` or `ssl_crl_file` is unusable.
    func authorities() throws(Failure) -> String {
        if let path = path("ssl_crl_file"),
            CertificateCheck.contents(of: try read("ssl_crl_file", path))?.revocationLists ?? 0 == 0
        {
            throw Failure("ssl_crl_file '\(path)' holds no revocation list in PEM form")
        }
        guard let path = path("ssl_ca_file") else { return "" }
        let text = try read("ssl_ca_file", path)
        guard CertificateCheck.contents(of: text)?.certificates ?? 0 > 0 else {
            throw Failure("ssl_ca_file '\(path)' holds no certificate in PEM form")
        }
        return text
    }

    /// Throws if `ssl_dh_params_file` is set but cannot be read. Postgres would not report that error, and
    /// would silently use its built-in parameters.
    func checkParametersFile() throws(Failure) {
        if let path = path("ssl_dh_params_file") { _ = try read("ssl_dh_params_file", path) }
    }

    private func read(_ name: String, _ path: String) throws(Failure) -> String {
        var status = stat()
        // Only regular files are accepted, because opening a FIFO would block forever.
        if path.contains(where: \.isNewline) || stat(path, &status) == 0 && status.st_mode & S_IFMT != S_IFREG
        {
            throw Failure("\(name) '\(path)' must be a regular file, with no line break in its name")
        }
        do { return try Self.text(of: path) } catch {
            throw Failure(
                "\(name) '\(path)': \(error.reason). The user \(CurrentUser.name) must be able to read it")
        }
    }

    /// Reads a PEM file, removes any byte order mark and appends a newline, so that the text can be
    /// concatenated with other PEM text. The text between PEM blocks may be in any encoding.
    package static func text(of path: String) throws(SystemError) -> String {
        String(try Files.readText(path).trimmingPrefix("\u{FEFF}")) + "\n"
    }
}

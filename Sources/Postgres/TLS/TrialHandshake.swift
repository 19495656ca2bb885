internal import Config
internal import Glibc
internal import Issuing
internal import Platform
internal import Supervision

/// Tests new TLS settings by connecting to a trial server (a temporary Postgres without data) as a standby
/// would. A successful start is not enough, because Postgres accepts many settings with which every handshake
/// fails. Examples are ciphers that do not fit the key, an outdated protocol version, and a curve that
/// clients do not offer.
struct TrialHandshake {
    /// A free TCP port for the trial server to listen on. The test needs a port because Postgres offers TLS
    /// only over TCP.
    let port: UInt16
    /// Extra configuration lines that turn on TLS and give the trial server a certificate. The array is empty
    /// if the member's own configuration files already determine the certificate.
    private(set) var lines: [SettingLine] = []
    private let instance: PostgresInstance

    private static let host = "127.0.0.1"

    var settings: [(String, String)] { [("listen_addresses", Self.host), ("port", String(port))] }

    /// Prepares the test, or returns nil if `change` does not affect TLS. The `ssl…` settings are tested even
    /// while TLS is off, because bad values would break TLS when it is turned on later.
    init?(
        for change: StartupDryRun.ProposedSettingsChange, at instance: PostgresInstance, in directory: String
    ) throws {
        guard change.tls == true || change.names.contains(where: { $0.hasPrefix("ssl") }),
            let address = SocketAddress(host: Self.host, port: 0)
        else { return nil }
        let socket = try Sockets.listen(on: address)
        defer { close(socket) }
        guard let port = Sockets.localAddress(socket)?.port else {
            throw SystemError(call: "getsockname", code: errno, detail: Self.host)
        }
        (self.port, self.instance) = (port, instance)

        let stage = TLSFiles(instance).state?.stage
        let kept = OperatorTLSSettings.shared(at: instance).filter { !change.reset.contains($0.key) }
        let own = OperatorTLSSettings(
            instance, shared: kept.merging(change.set.map { ($0.name, $0.value) }) { $1 })
        let isOn = change.tls ?? (stage != nil)
        guard instance.replicationTLS(at: stage ?? .off) == nil, isOn || !own.isOn else { return }
        // As in `TLSPlan`, a certificate from the built-in authority is used if the operator's certificate is
        // missing or unusable.
        let standIn = directory + "/server.pem"
        let end = TLSFiles.period * TLSFiles.renewal + TLSFiles.lifetime
        try Files.replace(
            standIn, try ClusterCertificateAuthority(key: directory).server(names: [Self.host], until: end))
        let pair = own.namesCertificate ? try? own.pair() : nil
        lines = [
            SettingLine("ssl", "on"), SettingLine("ssl_cert_file", pair?.certificate ?? standIn),
            SettingLine("ssl_key_file", pair?.key ?? standIn),
        ]
        if stage != nil { lines.append(SettingLine("ssl_ca_file", TLSFiles(instance).trusted)) }
    }

    /// Connects to the trial server with TLS, and returns the error if the handshake fails. A trial server
    /// refuses every login with `cannotConnectNow`, so that error means that the handshake succeeded, and the
    /// result is nil.
    func refusal(until deadline: Deadline) -> PostgresError? {
        let files = TLSFiles(instance)
        let own = instance.replicationTLS(at: files.state?.stage ?? .off)?.memberFile
        let certificate = own ?? (files.state == nil ? files.absent : files.client)
        let parameters = [
            "host": Self.host, "port": String(port), "user": instance.adminRole, "dbname": "postgres",
            "sslmode": "require", "gssencmode": "disable", "sslcert": certificate, "sslkey": certificate,
            "sslrootcert": files.absent,
        ]
        do throws(PostgresError) {
            _ = try Connection.open(parameters, until: deadline)
            return nil
        } catch { return error.state == .cannotConnectNow ? nil : error }
    }

    /// Returns a message that explains a failed handshake. The message quotes the server's log if it has the
    /// reason, and libpq's error otherwise. A timeout is thrown instead, because it says nothing about the
    /// settings.
    static func reason(for refusal: PostgresError, in serverLog: String) throws(PostgresError) -> String {
        if refusal.kind == .timedOut { throw refusal }
        let said = serverLog.firstMatch(of: #/could not accept SSL connection: .*/#).map { String($0.0) }
        return "no client or standby could connect with TLS (\(said ?? refusal.message))"
    }
}

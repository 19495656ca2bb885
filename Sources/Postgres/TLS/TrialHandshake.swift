internal import Config
internal import Glibc
internal import Issuing
internal import Platform
internal import Supervision

/// A TLS handshake with a trial server, as a standby makes it. Postgres loads many settings with which no
/// handshake succeeds: ciphers that don't fit the key, an old protocol, a curve that clients don't offer.
struct TrialHandshake {
    /// Postgres offers TLS over TCP only.
    let port: UInt16
    /// The certificate that the trial server presents, where the files don't name it yet.
    private(set) var lines: [SettingLine] = []
    private let instance: PostgresInstance

    private static let host = "127.0.0.1"

    var settings: [(String, String)] { [("listen_addresses", Self.host), ("port", String(port))] }

    /// Nil for a change that does not concern TLS. The settings are tried also while TLS is off, since they
    /// would break it later.
    init?(for change: DryStart.Change, at instance: PostgresInstance, in directory: String) throws {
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
        let kept = OperatorTLS.shared(at: instance).filter { !change.reset.contains($0.key) }
        let own = OperatorTLS(instance, shared: kept.merging(change.set.map { ($0.name, $0.value) }) { $1 })
        let isOn = change.tls ?? (stage != nil)
        guard instance.replicationTLS(at: stage ?? .off) == nil, isOn || !own.isOn else { return }
        // As in `TLSPlan`, a certificate of the agents stands in for one that is of no use.
        let standIn = directory + "/server.pem"
        let end = TLSFiles.period * TLSFiles.renewal + TLSFiles.lifetime
        try Files.replace(
            standIn, try ClusterAuthority(key: directory).server(names: [Self.host], until: end))
        let pair = own.namesCertificate ? try? own.pair() : nil
        lines = [
            SettingLine("ssl", "on"), SettingLine("ssl_cert_file", pair?.certificate ?? standIn),
            SettingLine("ssl_key_file", pair?.key ?? standIn),
        ]
        if stage != nil { lines.append(SettingLine("ssl_ca_file", TLSFiles(instance).trusted)) }
    }

    /// Nil when the server refused the login only after the handshake.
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

    /// The server's message where it has one, or else libpq's.
    static func reason(for refusal: PostgresError, in serverLog: String) throws(PostgresError) -> String {
        if refusal.kind == .timedOut { throw refusal }
        let said = serverLog.firstMatch(of: #/could not accept SSL connection: .*/#).map { String($0.0) }
        return "no client or standby could connect with TLS (\(said ?? refusal.message))"
    }
}

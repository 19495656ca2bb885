import Control
import Platform

/// The output of `matriarch sessions`. It joins the primary's list of sessions with the proxies' lists of
/// clients, to find each client's real address.
struct SessionList: Encodable, Equatable {
    /// How a client reached Postgres: through a proxy, directly over TCP, or through Postgres' own Unix
    /// socket.
    enum ConnectionRoute: String, Encodable {
        case proxy, direct, socket, unknown
    }

    /// One session, as a row of the output.
    struct SessionRow: Encodable, Equatable {
        let pid: Int32
        let user: String
        let database: String
        let application: String
        let state: String
        let tls: Bool
        var way = ConnectionRoute.unknown
        /// The client's real IP address. It is nil if the client uses a Unix socket, or if the address is
        /// unknown.
        var address: String?
        var port: UInt16?
        var node: String?
        let seenAs: String?

        private enum CodingKeys: String, CodingKey {
            case pid, user, database, application, state, tls, way, node
            case address = "client_address"
            case port = "client_port"
            case seenAs = "postgres_sees"
        }
    }

    let primary: String
    let sessions: [SessionRow]
    /// The members whose proxies did not list their clients. Each member's name is mapped to the reason.
    let unanswered: [String: String]

    /// Joins the pages that the agents have sent. A session is included only if Postgres listed it both
    /// before and after the proxies were queried. Any other session may be missing from the proxies' lists,
    /// and would wrongly appear as a direct connection.
    init(_ pages: [SessionListPage]) {
        let earlier = pages.filter { !$0.isSecondLook }
        let before = Set(earlier.flatMap(\.backends).map(\.pid))
        let clients = Dictionary(earlier.flatMap(\.clients).map { ($0.seenAs, $0) }) { first, _ in first }
        let silent = pages.filter { $0.failure != nil }
        primary = pages.first?.node ?? ""
        unanswered = Dictionary(silent.map { ($0.node, $0.failure ?? "") }) { first, _ in first }
        sessions = pages.filter(\.isSecondLook).flatMap(\.backends).filter { before.contains($0.pid) }.map {
            Self.line($0, $0.seenAs.flatMap { clients[$0] }, silentHosts: silent.map { $0.host ?? "" })
        }
    }

    private static func line(
        _ backend: SessionListPage.Backend, _ client: SessionListPage.ProxyClientEntry?, silentHosts: [String]
    ) -> SessionRow {
        var line = SessionRow(
            pid: backend.pid, user: backend.user, database: backend.database,
            application: backend.application, state: backend.state, tls: backend.usesTLS,
            seenAs: backend.seenAs)
        let seen = backend.seenAs.flatMap { SocketAddress($0) }
        if let client {
            let address = client.address.flatMap { SocketAddress($0) }
            (line.way, line.node, line.address, line.port) = (
                .proxy, client.node, address?.host, address?.port
            )
        } else if backend.seenAs == nil {
            line.way = .socket
        } else if let seen, !mayBeProxy(seen, silentHosts) {
            (line.way, line.address, line.port) = (.direct, seen.host, seen.port)
        }
        return line
    }

    /// Returns whether a session that Postgres sees at the address `seen` may have come through a proxy. A
    /// proxy connects to its local Postgres from an alias address in 127.128.0.0/9. The address may also
    /// belong to one of `silentHosts`, the members whose proxies did not answer. If such a member is
    /// configured with a host name or a loopback address, its proxy may connect from any address.
    private static func mayBeProxy(_ seen: SocketAddress, _ silentHosts: [String]) -> Bool {
        if case .ipv4(let bytes, _) = seen, bytes[0] == 127, bytes[1] >= 128 { return true }
        return silentHosts.contains { host in
            SocketAddress(host: host, port: 0).map { $0.isLoopback || $0.host == seen.host } ?? true
        }
    }

    var table: [String] {
        let header = ["PID", "USER", "DATABASE", "APPLICATION", "STATE", "TLS", "CLIENT", "THROUGH"]
        let rows = sessions.map { line in
            [
                "\(line.pid)", line.user, line.database, line.application, line.state,
                line.tls ? "yes" : "no", line.address ?? (line.way == .unknown ? "" : "local"),
                line.node ?? "(\(line.way.rawValue))",
            ].map { $0.isEmpty ? "-" : $0 }
        }
        return TextTable.lines([header] + rows)
    }
}

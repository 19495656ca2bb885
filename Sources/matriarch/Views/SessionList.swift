import Control
import Platform

/// The primary's sessions, joined with what the proxies know of them: the output of `matriarch sessions`.
struct SessionList: Encodable, Equatable {
    enum Way: String, Encodable {
        case proxy, direct, socket, unknown
    }

    struct Line: Encodable, Equatable {
        let pid: Int32
        let user: String
        let database: String
        let application: String
        let state: String
        let tls: Bool
        var way = Way.unknown
        /// Nil on a unix socket, and when it is not known.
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
    let sessions: [Line]
    /// The members whose proxies gave no list, each with the reason.
    let unanswered: [String: String]

    /// Lists only the sessions that Postgres had both before and after the proxies were asked. Any other
    /// may be missing from their lists, and look like a direct one.
    init(_ pages: [SessionPage]) {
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
        _ backend: SessionPage.Backend, _ client: SessionPage.Client?, silentHosts: [String]
    ) -> Line {
        var line = Line(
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

    /// Aliases lie in 127.128.0.0/9. A member with a name or a loopback address may come from any address.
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

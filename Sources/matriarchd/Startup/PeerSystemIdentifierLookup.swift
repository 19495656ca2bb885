import Config
import Control
import Glibc
import Platform

/// Fetches the cluster's Postgres system identifier from the peers' HTTP status pages, before the data
/// directory of a standby is adopted.
///
/// The lookup only lets the operator see a mismatch early. Safety does not depend on it, because an agent
/// never uses or deletes data that has another system identifier.
struct PeerSystemIdentifierLookup {
    let configuration: Configuration

    /// The fields of a peer's `/status` response that the lookup needs.
    private struct PeerStatusResponse: Decodable {
        let cluster: String
        let system: String?

        private enum CodingKeys: String, CodingKey {
            case cluster
            case system = "system_identifier"
        }
    }

    private static let timeout = Duration.seconds(2)
    private static let mostBytes = 1 << 20

    /// The cluster's system identifier; nil if no peer reports one, for example before the primary is
    /// adopted.
    var identifier: String? {
        for peer in configuration.peers {
            guard let status = status(of: peer.host), status.cluster == configuration.clusterName else {
                continue
            }
            if let system = status.system { return system }
        }
        return nil
    }

    private func status(of host: String) -> PeerStatusResponse? {
        let port = UInt16(clamping: configuration.httpPort)
        guard let address = Resolver.addresses(of: host, port: port).addresses.first,
            let socket = try? Sockets.connectBlocking(to: address, timeout: Self.timeout)
        else { return nil }
        defer { close(socket) }
        guard case .bytes? = try? Sockets.write(socket, "GET /status HTTP/1.0\r\n\r\n".utf8) else {
            return nil
        }
        var (answer, buffer) = ([UInt8](), [UInt8](repeating: 0, count: 1 << 16))
        while answer.count < Self.mostBytes, case let count = read(socket, &buffer, buffer.count), count > 0 {
            answer += buffer[..<count]
        }
        return JSON.read(PeerStatusResponse.self, from: answer.drop { $0 != UInt8(ascii: "{") })
    }
}

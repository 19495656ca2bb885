import Config
import Control
import Glibc
import Platform

/// Asks the peers' status pages which system identifier the cluster has, before a standby is adopted.
///
/// This only spares the operator a detour: an agent never uses or deletes the data of another system.
struct PeerSystem {
    let configuration: Configuration

    private struct Status: Decodable {
        let cluster: String
        let system: String?

        private enum CodingKeys: String, CodingKey {
            case cluster
            case system = "system_identifier"
        }
    }

    private static let timeout = Duration.seconds(2)
    private static let mostBytes = 1 << 20

    /// Nil when no peer knows it, as before the primary is adopted.
    var identifier: String? {
        for peer in configuration.peers {
            guard let status = status(of: peer.host), status.cluster == configuration.clusterName else {
                continue
            }
            if let system = status.system { return system }
        }
        return nil
    }

    private func status(of host: String) -> Status? {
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
        return JSON.read(Status.self, from: answer.drop { $0 != UInt8(ascii: "{") })
    }
}

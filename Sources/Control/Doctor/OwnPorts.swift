public import Config
import Glibc
import Platform

/// Why a program of ours could not listen on a port of the settings.
public struct PortObstacle: Sendable {
    /// Whether another process listens there; otherwise the address is wrong.
    public let isInUse: Bool
    /// Which setting, which address, and the reason.
    public let text: String
    /// The address and the reason.
    public let cause: String
    public let remedy: String

    fileprivate init(_ setting: String, _ port: Int, at address: SocketAddress, _ error: SystemError) {
        isInUse = error.code == EADDRINUSE
        cause = "\(address): \(error.reason)"
        text = "\(setting) = \(port): \(cause)"
        remedy =
            isInUse
            ? "stop the program that listens on this port (ss -ltnp shows it), or change \(setting)"
            : "check listen_address and \(setting)"
    }
}

extension Configuration {
    /// Listens there for a moment; nil when nothing is in the way.
    public func obstacle(to setting: String, _ port: Int) -> PortObstacle? {
        for address in SocketAddress.listening(on: listenAddress, port: UInt16(clamping: port)) {
            do { close(try Sockets.listen(on: address)) } catch {
                return PortObstacle(setting, port, at: address, error)
            }
        }
        return nil
    }

    /// The ports that others listen on for the agent. Left out are those of a Postgres and a proxy that run
    /// already: both outlive the agent that started them.
    public var portsToTake: [(setting: String, port: Int)] {
        var ports: [(setting: String, port: Int)] = []
        if !Sockets.answers("\(runtimeDirectory)/.s.PGSQL.\(postgresPort)") {
            ports.append(("postgres_port", postgresPort))
        }
        if !Sockets.answers("\(runtimeDirectory)/proxy.sock") {
            ports.append(("proxy_port", proxyPort))
            ports.append(("proxy_readonly_port", proxyReadonlyPort))
        }
        return ports
    }
}

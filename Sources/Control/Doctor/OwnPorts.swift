public import Config
import Glibc
import Platform

/// The reason why a Matriarch program or Postgres cannot listen on one of the configured ports.
public struct PortBindFailure: Sendable {
    /// Whether another process already listens on the port. If not, the configured address or port is
    /// unusable.
    public let isInUse: Bool
    /// The full message, which gives the setting, its value, the address and the system's error.
    public let text: String
    /// A shorter message, which gives only the address and the system's error.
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
    /// Tests `port` by briefly listening on it. Returns the reason why that failed, or nil if the port is
    /// available. `setting` is the name of the port's setting, for use in the message.
    public func obstacle(to setting: String, _ port: Int) -> PortBindFailure? {
        for address in SocketAddress.listening(on: listenAddress, port: UInt16(clamping: port)) {
            do { close(try Sockets.listen(on: address)) } catch {
                return PortBindFailure(setting, port, at: address, error)
            }
        }
        return nil
    }

    /// The ports that must be free so that Postgres and the proxy can start. The ports of a Postgres or a
    /// proxy that is already running are left out, because both keep running after the agent that started
    /// them has exited.
    public var portsToTake: [(setting: String, port: Int)] {
        var ports: [(setting: String, port: Int)] = []
        if !Sockets.hasListener("\(runtimeDirectory)/.s.PGSQL.\(postgresPort)") {
            ports.append(("postgres_port", postgresPort))
        }
        if !Sockets.hasListener("\(runtimeDirectory)/proxy.sock") {
            ports.append(("proxy_port", proxyPort))
            ports.append(("proxy_readonly_port", proxyReadonlyPort))
        }
        return ports
    }
}

internal import Glibc

/// Tests whether a TCP port accepts connections. The initializer starts the connection attempts, so that many
/// probes can run in parallel and share one deadline.
///
/// A probe blocks while it resolves the host name and waits for the result. It must therefore not be used on
/// the control thread, which runs the agent's event loop.
public final class PortProbe {
    private var attempts: [(address: SocketAddress, socket: Int32)] = []
    private var reason: String

    public init(_ host: String, _ port: UInt16) {
        let found = Resolver.addresses(of: host, port: port)
        reason = found.failure ?? "\(host) has no address"
        for address in found.addresses where found.failure == nil {
            do { attempts.append((address, try Sockets.connect(to: address))) } catch {
                reason = "\(address): \(error.reason)"
            }
        }
    }

    deinit { for attempt in attempts { close(attempt.socket) } }

    /// Waits until one of the host's addresses accepts the connection, or until the deadline.
    ///
    /// - Returns: The reason why the connection failed, or nil if it succeeded.
    public func refusal(until deadline: Deadline) -> String? {
        for (address, socket) in attempts {
            var wait = pollfd(fd: socket, events: Int16(POLLOUT), revents: 0)
            guard poll(&wait, 1, deadline.pollTimeout) == 1 else {
                reason = "\(address): no answer in time"
                continue
            }
            guard let error = Sockets.connectionError(socket, to: address) else { return nil }
            reason = "\(address): \(error.reason)"
        }
        return reason
    }
}

internal import Glibc

/// Tests whether a TCP port accepts connections. It begins to connect when it is made, so that many probes
/// can share one deadline.
///
/// It resolves names and blocks, so it must not run on the control thread.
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

    /// - Returns: why the connection failed; nil when it succeeded.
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

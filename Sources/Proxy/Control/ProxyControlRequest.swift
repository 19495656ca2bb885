internal import Glibc
public import Platform

/// A short-lived connection to the local proxy's control socket, for one request. It is separate from the
/// agent's main connection, so that a slow request does not delay the agent's routing updates.
public final class ProxyControlRequest {
    private let loop: EventLoop
    private let fd: Int32
    private let deadline: Deadline

    /// Connects to the control socket in `runtimeDirectory`. Returns nil if no proxy is listening.
    public init?(in runtimeDirectory: String, on loop: EventLoop, until deadline: Deadline) {
        let path = ProxyServer.socketPath(runtimeDirectory)
        guard let fd = try? Sockets.connect(to: .unix(path), kind: .packets) else { return nil }
        (self.loop, self.fd, self.deadline) = (loop, fd, deadline)
    }

    deinit { close(fd) }

    /// Fetches the proxy's list of clients, page by page.
    ///
    /// - Parameter done: called on the event loop with the list, or with nil if the list is not complete by
    ///   the deadline.
    public func listClients(after known: [ProxiedClient] = [], _ done: @escaping ([ProxiedClient]?) -> Void) {
        ask(.askClients(from: known.count)) { [self] answer in
            guard case .clients(let page) = answer else { return done(nil) }
            if page.isEmpty { done(known) } else { listClients(after: known + page, done) }
        }
    }

    /// Sends the proxy a command for the sessions that it moves to a new primary.
    ///
    /// - Parameter done: called on the event loop with the proxy's counts of sessions, or with nil if the
    ///   proxy does not answer by the deadline.
    public func give(_ order: ProxySessionCommand, _ done: @escaping (SessionTally?) -> Void) {
        ask(.order(order)) { answer in
            if case .tally(let tally) = answer { done(tally) } else { done(nil) }
        }
    }

    private func ask(_ message: ProxyControlMessage, _ answered: @escaping (ProxyControlMessage?) -> Void) {
        guard case .bytes = try? Sockets.write(fd, message.text.utf8) else { return answered(nil) }
        loop.once(fd, .read, until: deadline) { [self] isReady in
            let packet = isReady ? Sockets.take(from: fd, atMost: ProxyControlMessage.limit) : nil
            answered(packet.flatMap { ProxyControlMessage(String(decoding: $0, as: UTF8.self)) })
        }
    }
}

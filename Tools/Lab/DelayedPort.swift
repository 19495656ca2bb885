internal import Glibc
internal import Platform

/// A port on loopback that passes each connection on to another one, with a delay in both directions.
///
/// It delays bytes and not packets, so TCP's own handshake and slow start cost nothing.
public final class DelayedPort: Sendable {
    public let port: Int
    private let listener: Int32

    /// - Parameter delay: each way.
    public init(to target: Int, delay: Duration) throws {
        guard let own = SocketAddress(host: "127.0.0.1", port: 0),
            let far = SocketAddress(host: "127.0.0.1", port: UInt16(target))
        else { throw LabError("127.0.0.1 is no address") }
        let listener = try Sockets.listen(on: own)
        (self.listener, port) = (listener, Int(Sockets.localAddress(listener)?.port ?? 0))
        _ = fcntl(listener, F_SETFL, 0)
        try Thread.start(name: "delayed-port") {
            while case let client = accept(listener, nil, nil), client >= 0 {
                do {
                    let server = try Sockets.connectBlocking(to: far, timeout: .seconds(60))
                    try Thread.start(name: "delayed") { Self.relay(client, server, delay) }.detach()
                } catch { close(client) }
            }
        }.detach()
    }

    deinit {
        shutdown(listener, Int32(SHUT_RDWR))
        close(listener)
    }

    private static func relay(_ one: Int32, _ other: Int32, _ delay: Duration) {
        defer { for end in [one, other] { close(end) } }
        var waiting: [(due: Instant, bytes: [UInt8], exit: Int32)] = []
        var (buffer, isOpen) = ([UInt8](repeating: 0, count: 1 << 18), true)
        while isOpen || !waiting.isEmpty {
            var polled = [one, other].map { pollfd(fd: isOpen ? $0 : -1, events: Int16(POLLIN), revents: 0) }
            let rest = waiting.first?.due.pollTimeout ?? -1
            _ = poll(&polled, 2, Int32(clamping: rest))
            for (entry, exit) in zip(polled, [other, one]) where entry.revents != 0 {
                let length = read(entry.fd, &buffer, buffer.count)
                isOpen = isOpen && length > 0
                if length <= 0 { continue }
                waiting.append((BootClock.now() + delay, Array(buffer[..<length]), exit))
            }
            while let next = waiting.first, next.due.isPast {
                waiting.removeFirst()
                if send(next.exit, next.bytes, next.bytes.count, Int32(MSG_NOSIGNAL)) < 0 { return }
            }
        }
    }
}

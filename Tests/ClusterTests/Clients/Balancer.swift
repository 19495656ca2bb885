import Glibc
import Lab
import Platform
import Synchronization

/// Sends each connection to the next of some endpoints, as a load balancer does: a cancel comes in at
/// another node than its session.
final class Balancer: Sendable {
    let endpoint: Endpoint
    private let listener: Int32
    private let isOver = Atomic<Bool>(false)
    private let thread = Mutex<Thread?>(nil)

    init(_ endpoints: [Endpoint]) throws {
        guard let any = SocketAddress(host: "127.0.0.1", port: 0), var endpoint = endpoints.first else {
            throw LabError("no endpoint to balance")
        }
        listener = try Sockets.listen(on: any)
        endpoint.address = "127.0.0.1"
        endpoint.port = Int(Sockets.localAddress(listener)?.port ?? 0)
        self.endpoint = endpoint
        let started = try Thread.start(name: "balancer") { [self] in serve(endpoints) }
        thread.withLock { $0 = started }
    }

    func stop() {
        isOver.store(true, ordering: .releasing)
        thread.withLock { $0?.join() }
        close(listener)
    }

    private func serve(_ endpoints: [Endpoint]) {
        var next = 0
        while let ready = wait(for: [listener]) {
            guard !ready.isEmpty, let (client, _) = try? Sockets.accept(listener) else { continue }
            let endpoint = endpoints[next % endpoints.count]
            next += 1
            guard let address = SocketAddress(host: endpoint.address, port: UInt16(endpoint.port)),
                let server = try? Sockets.connect(to: address),
                let thread = try? Thread.start(name: "balanced", { [self] in carry(client, server) })
            else {
                close(client)
                continue
            }
            thread.detach()
        }
    }

    /// Until one of the two closes.
    private func carry(_ client: Int32, _ server: Int32) {
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 1 << 16, alignment: 16)
        var isOpen = true
        while isOpen, let ready = wait(for: [client, server]) {
            for source in ready where isOpen {
                isOpen = pass(from: source, to: source == client ? server : client, buffer)
            }
        }
        buffer.deallocate()
        close(client)
        close(server)
    }

    private func pass(from source: Int32, to sink: Int32, _ buffer: UnsafeMutableRawBufferPointer) -> Bool {
        switch try? Sockets.read(source, into: buffer) {
        case .wouldBlock: return true
        case .closed, nil: return false
        case .bytes(let count):
            var left = UnsafeRawBufferPointer(rebasing: buffer[..<count])
            while !left.isEmpty {
                switch try? Sockets.write(sink, left) {
                case .bytes(let written): left = UnsafeRawBufferPointer(rebasing: left[written...])
                case .wouldBlock: _ = poll(nil, 0, 1)
                case .closed, nil: return false
                }
            }
            return true
        }
    }

    /// Those that can be read, none after a while; nil when all is over.
    private func wait(for sources: [Int32]) -> [Int32]? {
        var polled = sources.map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
        _ = poll(&polled, nfds_t(polled.count), 100)
        if isOver.load(ordering: .acquiring) { return nil }
        return polled.filter { $0.revents != 0 }.map(\.fd)
    }
}

import Glibc
public import Platform

/// Tests whether packets of the largest size reach another agent's machine.
///
/// The probe connects to the agent's peer port, sends one full TCP segment, and watches whether the other
/// kernel acknowledges it. The segment looks like the start of a TLS handshake, so an agent of any release
/// waits for the rest, and logs nothing when the connection is closed. No method blocks.
public final class PacketSizeProbe {
    /// The sizes are those of whole IP packets, in bytes.
    public struct Result: Equatable, Sendable {
        /// The size that did not arrive, or nil if the largest packet arrived.
        public var lostBytes: Int?
        public var passedBytes: Int
    }

    private static let pollInterval = Duration.milliseconds(20)
    /// If the first packet is not acknowledged within this time, more packets of several sizes are sent.
    private static let suspicionTime = Duration.milliseconds(400)
    /// The time after which a packet counts as lost. TCP has sent it four times by then.
    private static let lossTime = Duration.milliseconds(1500)
    /// The sizes that are tried besides the largest. The smallest must arrive for a loss to be reported.
    private static let usualSizes = [576, 1280, 1400, 1500]

    private let loop: EventLoop
    private let address: SocketAddress
    private let finish: (Result?) -> Void
    private var largest: [TestPacket]
    private var smaller: [TestPacket] = []

    /// Starts a test, and calls `finish` on the event loop within four seconds. The result is nil if the test
    /// proves nothing, for example because the peer is unreachable.
    public static func run(to address: SocketAddress, on loop: EventLoop, finish: @escaping (Result?) -> Void)
    {
        let probe = PacketSizeProbe(address, loop, finish)
        loop.after(pollInterval) { probe.poll() }
    }

    private init(_ address: SocketAddress, _ loop: EventLoop, _ finish: @escaping (Result?) -> Void) {
        (self.address, self.loop, self.finish) = (address, loop, finish)
        largest = [TestPacket(to: address, bytes: nil)]
    }

    private func poll() {
        for packet in largest + smaller { packet.advance(timeout: Self.lossTime) }
        if let passed = largest.first(where: { $0.state == .arrived }) {
            return end(Result(lostBytes: nil, passedBytes: passed.bytes))
        }
        if largest.count == 1, case .sent(let time) = largest[0].state, time.elapsed >= Self.suspicionTime {
            let sizes = Self.usualSizes.filter { $0 < largest[0].bytes }
            smaller = sizes.map { TestPacket(to: address, bytes: $0) }
            largest.append(TestPacket(to: address, bytes: nil))
        }
        guard (largest + smaller).allSatisfy(\.isFinished) else {
            loop.after(Self.pollInterval) { self.poll() }
            return
        }
        guard largest.allSatisfy({ $0.state == .lost }), smaller.first?.state == .arrived else {
            return end(nil)
        }
        let passed = smaller.prefix { $0.state == .arrived }
        end(Result(lostBytes: largest[0].bytes, passedBytes: passed.last?.bytes ?? 0))
    }

    private func end(_ result: Result?) {
        (largest, smaller) = ([], [])
        finish(result)
    }
}

/// One TCP connection that carries a single packet of data.
private final class TestPacket {
    enum State: Equatable {
        case connecting(since: Instant)
        case sent(at: Instant)
        case arrived, lost
        /// The connection has failed, so nothing is known about the packet.
        case failed
    }

    /// The header of a TLS handshake record of 16384 bytes. The packet is always shorter than that record.
    private static let recordHeader: [UInt8] = [0x16, 0x03, 0x01, 0x40, 0x00]
    private static let mostPayloadBytes = 16000
    /// The ioctl request for the number of bytes that the peer has not acknowledged (SIOCOUTQ, see tcp(7)).
    private static let unacknowledgedBytes = UInt(TIOCOUTQ)

    private(set) var state = State.connecting(since: BootClock.now())
    /// The size of the IP packet. For the largest packet it is known only once the packet is sent.
    private(set) var bytes: Int
    /// The size of the IP and TCP headers, with TCP's timestamp option.
    private let headerBytes: Int
    private let socket: Int32?

    /// - Parameter bytes: The size of the IP packet, or nil for the largest that the kernel would send.
    init(to address: SocketAddress, bytes: Int?) {
        self.bytes = bytes ?? .max
        if case .ipv6 = address { headerBytes = 72 } else { headerBytes = 52 }
        // A socket that can't be opened proves nothing about the network. The links report such errors.
        socket = try? Sockets.connect(to: address)
        if socket == nil { state = .failed }
    }

    /// The connection is reset instead of closed, so that the kernel does not keep resending a lost packet.
    deinit {
        guard let socket else { return }
        var reset = linger(l_onoff: 1, l_linger: 0)
        setsockopt(socket, SOL_SOCKET, SO_LINGER, &reset, socklen_t(MemoryLayout<linger>.size))
        close(socket)
    }

    var isFinished: Bool { [.arrived, .lost, .failed].contains(state) }

    func advance(timeout: Duration) {
        guard let socket, !isFinished else { return }
        guard Sockets.connectionError(socket) == nil else { return state = .failed }
        if case .connecting(let since) = state {
            if Sockets.peerAddress(socket) != nil {
                state = send(on: socket) ? .sent(at: BootClock.now()) : .failed
            } else if since.elapsed >= timeout {
                state = .failed
            }
        }
        guard case .sent(let time) = state else { return }
        var waiting: Int32 = 0
        guard ioctl(socket, Self.unacknowledgedBytes, &waiting) == 0 else { return state = .failed }
        if waiting == 0 { state = .arrived } else if time.elapsed >= timeout { state = .lost }
    }

    private func send(on socket: Int32) -> Bool {
        var (segment, length) = (Int32(0), socklen_t(MemoryLayout<Int32>.size))
        guard getsockopt(socket, Int32(IPPROTO_TCP), TCP_MAXSEG, &segment, &length) == 0 else { return false }
        let count = min(bytes - headerBytes, Int(segment), Self.mostPayloadBytes)
        bytes = count + headerBytes
        let payload = Self.recordHeader + repeatElement(0, count: max(0, count - Self.recordHeader.count))
        return (try? Sockets.write(socket, payload)) == .bytes(payload.count)
    }
}

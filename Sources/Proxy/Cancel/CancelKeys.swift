internal import Glibc
internal import Platform
internal import Synchronization

/// For each kept session of this proxy: the cancel key that its client has, and that of its present server
/// process. A key is the body of BackendKeyData; it is empty while the session has no server.
final class CancelKeys: Sendable {
    private let keys = Mutex<[[UInt8]: [UInt8]]>([:])

    func note(_ given: [UInt8], as current: [UInt8]) {
        if !given.isEmpty { keys.withLock { $0[given] = current } }
    }

    func forget(_ given: [UInt8]) { keys.withLock { $0[given] = nil } }
    func current(_ given: [UInt8]) -> [UInt8]? { keys.withLock { $0[given] } }
    var counts: (all: Int, withoutServer: Int) {
        keys.withLock { ($0.count, $0.values.count(where: \.isEmpty)) }
    }
}

/// How a cancel finds a session that has moved. One proxy asks the others with the cancel's packet under
/// `CancelRequest.lookupCode`, and the one that has the session answers `K` and the present key.
extension Session {
    private static let found = UInt8(ascii: "K")
    private var givenKey: [UInt8] {
        Array(received.prefix(Int(bigEndianBytes: received.prefix(4))).dropFirst(8))
    }

    /// Replaces the key in `received` if its session has moved, and calls `next` unless this session ends.
    func translate(_ request: CancelRequest, then next: @escaping (Session, CancelRequest) -> Void) {
        guard !request.isPassedOn, worker.purpose == .writes else { return next(self, request) }
        let goOn = { (session: Session, key: [UInt8]?) in
            guard let key else { return next(session, request) }
            session.received = CancelRequest.packet(key: key, code: CancelRequest.code)
            guard case .packet(let packet) = StartupPacket.parse(session.received),
                case .cancel(let translated) = packet.kind
            else { return session.end() }
            session.packet = packet.kind
            next(session, translated)
        }
        let known = worker.cancelHandler.keys.current(givenKey)
        guard known == nil, worker.keeper.isOn, let peers = worker.peerProxies, !peers.isEmpty else {
            return goOn(self, known)
        }
        stage = .cancelling
        setTimer(nil)
        var left = peers.count
        for peer in peers {
            lookUp(at: peer) { [id, worker] key in
                guard left > 0 else { return }
                left = key == nil ? left - 1 : 0
                if left == 0, let session = worker.sessions[id] { goOn(session, key) }
            }
        }
    }

    /// - Parameter done: called once, and never before this returns.
    private func lookUp(at peer: SocketAddress, _ done: @escaping ([UInt8]?) -> Void) {
        let (loop, deadline) = (worker.loop, BootClock.now() + Limit.answer)
        let packet = CancelRequest.packet(key: givenKey, code: CancelRequest.lookupCode)
        guard let fd = try? Sockets.connect(to: peer) else {
            loop.at(0) { done(nil) }
            return
        }
        let finish = { (answer: [UInt8]?) in
            close(fd)
            done(answer?.first == Self.found ? answer.map { Array($0.dropFirst()) } : nil)
        }
        loop.once(fd, .write, until: deadline) { isReady in
            guard isReady, (try? Sockets.write(fd, packet)) == .bytes(packet.count) else {
                return finish(nil)
            }
            loop.once(fd, .read, until: deadline) { finish($0 ? Sockets.take(from: fd) : nil) }
        }
    }

    func answerLookup() {
        // Without an answer the other proxy takes the key as it is.
        if let key = worker.cancelHandler.keys.current(givenKey) {
            _ = try? Sockets.write(client.fd, [Self.found] + key)
        }
        end()
    }
}

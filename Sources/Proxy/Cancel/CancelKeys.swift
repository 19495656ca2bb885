internal import Glibc
internal import Platform
internal import Synchronization

/// Maps the cancel key that a client was given at login to the key of its session's current backend. The two
/// differ after the session has moved to a new primary. The map covers the sessions whose messages this proxy
/// parses.
///
/// A key is the body of a BackendKeyData message. The current key is empty while the session has no server.
final class CancelKeys: Sendable {
    private struct SessionKeyEntry {
        let current: [UInt8]
        let worker: RelayWorker
        let session: UInt64
        let isKept: Bool
    }

    private let keys = Mutex<[[UInt8]: SessionKeyEntry]>([:])

    func note(_ followed: ProtocolAwareSession, as current: [UInt8]) {
        let (given, worker) = (followed.flow.cancelKey, followed.worker)
        let entry = SessionKeyEntry(
            current: current, worker: worker, session: followed.session.id, isKept: followed is KeptSession)
        // Keys are recorded only for the write port. A cancel request on the read port is simply sent to
        // every server that it could be for.
        if !given.isEmpty, worker.purpose == .writes { keys.withLock { $0[given] = entry } }
    }

    func forget(_ given: [UInt8]) { keys.withLock { $0[given] = nil } }
    func current(_ given: [UInt8]) -> [UInt8]? { keys.withLock { $0[given]?.current } }
    var counts: (kept: Int, withoutServer: Int) {
        keys.withLock { ($0.values.count(where: \.isKept), $0.values.count(where: \.current.isEmpty)) }
    }

    /// Finds the session with the cancel key `given`, and lets that session handle the cancel request first,
    /// because the statement may still be waiting in the proxy.
    ///
    /// - Parameter done: called on the thread of `asker` with the key to send to the server. The key is empty
    ///   if no server needs the request.
    /// - Returns: false if this proxy has no session with that key.
    fileprivate func cancel(
        _ given: [UInt8], for asker: Session, _ done: @escaping @Sendable (Session, [UInt8]) -> Void
    ) -> Bool {
        guard let entry = keys.withLock({ $0[given] }) else { return false }
        asker.stage = .cancelling
        entry.worker.loop.post { [self, id = asker.id, worker = asker.worker] in
            let meant = entry.worker.sessions[entry.session]
            let isForServer = meant?.followed?.handleCancel() ?? true
            let key = isForServer ? current(given) ?? entry.current : []
            let connection = meant?.connection
            worker.loop.post {
                guard let asker = worker.sessions[id] else { return }
                asker.cancelDestination = connection
                done(asker, key)
            }
        }
        return true
    }
}

/// The steps by which a cancel request finds a session that has moved to a new primary, and so has a new
/// cancel key. A proxy that does not have the session sends the cancel packet to the other proxies, with the
/// code `CancelRequest.lookupCode`. The proxy that has the session answers `K`, followed by the current key.
extension Session {
    fileprivate static let found = UInt8(ascii: "K")
    var givenKey: [UInt8] {
        Array(received.prefix(Int(bigEndianBytes: received.prefix(4))).dropFirst(8))
    }

    /// Replaces the key in the cancel packet in `received` with the current key of the session to be
    /// cancelled, and then calls `next`. If no server needs the request, this session ends instead.
    func translate(_ request: CancelRequest, then next: @escaping @Sendable (Session, CancelRequest) -> Void)
    {
        guard !request.isPassedOn, worker.purpose == .writes else { return next(self, request) }
        let goOn = { @Sendable (session: Session, key: [UInt8]?) in
            guard let key else { return next(session, request) }
            session.received = CancelRequest.packet(key: key, code: CancelRequest.code)
            guard case .packet(let packet) = StartupPacket.parse(session.received),
                case .cancel(let translated) = packet.kind
            else { return session.end() }
            session.packet = packet.kind
            next(session, translated)
        }
        if worker.cancelHandler.keys.cancel(givenKey, for: self, goOn) { return }
        let peers = worker.keeper.peerProxies
        guard !peers.isEmpty else { return goOn(self, nil) }
        stage = .cancelling
        setTimer(nil)
        var left = peers.count
        for peer in peers {
            worker.lookUp(givenKey, at: peer, within: ProxyLimits.answer) { [id, worker] key in
                guard left > 0 else { return }
                left = key == nil ? left - 1 : 0
                if left == 0, let session = worker.sessions[id] { goOn(session, key) }
            }
        }
    }

    func answerLookup() {
        let answer = { @Sendable (session: Session, key: [UInt8]) in
            // A failed write is ignored. The other proxy then uses the client's key unchanged.
            _ = try? Sockets.write(session.client.fd, [Session.found] + key)
            session.end()
        }
        if worker.cancelHandler.finds(givenKey) { return answer(self, []) }
        if !worker.cancelHandler.keys.cancel(givenKey, for: self, answer) { end() }
    }
}

extension RelayWorker {
    /// Asks the proxy at `peer` for the current cancel key of the session whose client was given `key`.
    ///
    /// - Parameter done: called once, and never before this method returns. It gets nil if that proxy has no
    ///   such session or does not answer in time.
    func lookUp(
        _ key: [UInt8], at peer: SocketAddress, within time: Duration, _ done: @escaping ([UInt8]?) -> Void
    ) {
        let (loop, deadline) = (loop, BootClock.now() + time)
        let packet = CancelRequest.packet(key: key, code: CancelRequest.lookupCode)
        guard let fd = try? Sockets.connect(to: peer) else {
            loop.at(.zero) { done(nil) }
            return
        }
        let finish = { (answer: [UInt8]?) in
            close(fd)
            done(answer?.first == Session.found ? answer.map { Array($0.dropFirst()) } : nil)
        }
        loop.once(fd, .write, until: deadline) { isReady in
            guard isReady, (try? Sockets.write(fd, packet)) == .bytes(packet.count) else {
                return finish(nil)
            }
            loop.once(fd, .read, until: deadline) { finish($0 ? Sockets.take(from: fd) : nil) }
        }
    }
}

internal import Platform

/// Makes all of this proxy's sessions with the primary hold back the primary's replies, while an encrypted
/// packet that may cancel any of them is being delivered. This keeps a client from seeing a commit
/// acknowledged whose wait for synchronous standbys was cancelled.
///
/// A session whose messages the proxy parses holds back only replies that can acknowledge a commit. A held
/// reply is released when the commits before it are replicated, or when the hold ends without having affected
/// the session.
///
/// Used only on the main event loop.
final class ReplyHold {
    /// What became of the encrypted packet. The raw value is the byte that one proxy sends to another.
    enum Outcome: UInt8 {
        /// The server got no cancel request: the packet was a login, or was never delivered.
        case login = 0x4C
        /// The server has finished with the packet. If the packet was a cancel request, the backend has been
        /// signalled.
        case signalled = 0x53
        /// The result is unknown, so the server may still signal a backend.
        case unknown = 0x55
    }

    private let cancelHandler: CancelHandler
    private let id: UInt64
    private let primary: ProxyTarget
    private let mark: UInt64

    /// Creates a hold, which takes effect when `begin` is called.
    ///
    /// - Parameter mark: the ID of the snapshot of all backends that the primary's agent took before the
    ///   packet was sent.
    init(cancelHandler: CancelHandler, primary: ProxyTarget, mark: UInt64) {
        (self.cancelHandler, self.primary, self.mark) = (cancelHandler, primary, mark)
        id = cancelHandler.nextHoldID()
    }

    /// Starts the hold in all workers.
    ///
    /// - Parameter done: called once every session is holding back its replies.
    func begin(_ done: @escaping () -> Void) {
        // While the proxy prepares to re-execute itself, the sessions belong to no worker. If the re-exec
        // failed, they would resume without the hold, so the hold waits until they are back.
        guard !cancelHandler.areSessionsPacked else {
            return cancelHandler.waitingForSessions.append { self.begin(done) }
        }
        let (workers, id, primary) = (cancelHandler.workers, id, primary)
        WorkerAnswerCollector<Void>.run(
            workers.count, on: cancelHandler.loop, { workers[$0].beginHold(id, at: primary, $1) }
        ) { _ in
            done()
        }
    }

    func end(_ outcome: Outcome, since laterMark: UInt64?) {
        if outcome == .login { return release(touchedPorts: []) }
        if outcome == .unknown { return release(touchedPorts: nil, isCertain: false) }
        let question = ProxyQuestion(epoch: primary.epoch, .touched(since: laterMark ?? mark))
        cancelHandler.ask(question, until: .after(ProxyLimits.cancel)) { [self] answer in
            guard case .touched(let ports) = answer else { return release(touchedPorts: nil) }
            release(touchedPorts: ports)
        }
    }

    /// Ends the hold in all workers. Sessions that the cancel may have affected continue to hold back replies
    /// on their own.
    ///
    /// - Parameters:
    ///   - ports: the client ports, as Postgres sees them, of the sessions that may be affected; nil for all
    ///     sessions.
    ///   - isCertain: true if no signal can come any more.
    private func release(touchedPorts ports: Set<UInt16>?, isCertain: Bool = true) {
        for worker in cancelHandler.workers { worker.endHold(id, touchedPorts: ports, isCertain: isCertain) }
    }
}

extension RelayWorker {
    fileprivate func beginHold(
        _ id: UInt64, at primary: ProxyTarget, _ done: @escaping @Sendable (()) -> Void
    ) {
        loop.post { [self] in
            for session in sessions.values where session.canBeCancelled(at: primary.address) {
                session.holds[id] = primary.epoch
                // A reply that is already held waits for this hold too. If it were released now, the client
                // would send a new statement, and the session would count as affected by the cancel.
                if let reply = session.heldReply, reply.readAt.elapsed < ProxyLimits.furtherHolds {
                    session.heldReply?.holds.insert(id)
                }
            }
            done(())
        }
    }

    fileprivate func endHold(_ id: UInt64, touchedPorts ports: Set<UInt16>?, isCertain: Bool) {
        loop.post { [self] in
            for session in Array(sessions.values) {
                session.endHold(id, touchedPorts: ports, isCertain: isCertain)
            }
        }
    }
}

extension Session {
    /// Returns whether a cancel request to the server at `address` could affect this session. A client has no
    /// cancel key until the server has answered its login.
    fileprivate func canBeCancelled(at address: SocketAddress) -> Bool {
        stage == .relaying && serverAddress == address && gate?.tls.isAnswered != false
    }

    fileprivate func endHold(_ id: UInt64, touchedPorts ports: Set<UInt16>?, isCertain: Bool) {
        guard let epoch = holds.removeValue(forKey: id), server != nil else { return }
        heldReply?.holds.remove(id)
        let isTouched = ports.map { !$0.isEmpty && seenAs?.port.map($0.contains) != false } ?? true
        if isTouched {
            if cancelHold == nil, heldReply != nil { cutUnlessReplicated() }
            beginCancelHold(under: epoch)
            cancelDelivered(isCertain: isCertain)
        } else if cancelHold == nil, heldReply?.holds.isEmpty == true {
            passOn()
        }
    }
}

internal import Platform

/// Makes all sessions of this proxy with the primary hold back its replies, while a packet that may be a
/// cancel for any of them is on its way. A followed session holds only what can acknowledge a commit.
/// A held reply goes on when it is replicated or when the hold ends.
///
/// Used on the main loop only.
final class ReplyHold {
    enum Outcome: UInt8 {
        /// The server got no cancel.
        case login = 0x4C
        /// The server is done with the packet. If it was a cancel, the signal is sent.
        case signalled = 0x53
        /// The signal may still come.
        case unknown = 0x55
    }

    private let cancelHandler: CancelHandler
    private let id: UInt64
    private let primary: ProxyTarget
    private let mark: UInt64

    /// - Parameter mark: names what the primary's agent noted of the sessions before the packet went out.
    init(cancelHandler: CancelHandler, primary: ProxyTarget, mark: UInt64) {
        (self.cancelHandler, self.primary, self.mark) = (cancelHandler, primary, mark)
        id = cancelHandler.nextHoldID()
    }

    /// - Parameter done: called once every session holds.
    func begin(_ done: @escaping () -> Void) {
        // A packed session is in no worker, and would come back without the hold if the re-exec fails.
        guard !cancelHandler.areSessionsPacked else {
            return cancelHandler.waitingForSessions.append { self.begin(done) }
        }
        let (workers, id, primary) = (cancelHandler.workers, id, primary)
        FanIn<Void>.run(workers.count, on: cancelHandler.loop, { workers[$0].beginHold(id, at: primary, $1) })
        { _ in
            done()
        }
    }

    func end(_ outcome: Outcome, since laterMark: UInt64?) {
        if outcome == .login { return release(touchedPorts: []) }
        if outcome == .unknown { return release(touchedPorts: nil, isCertain: false) }
        let question = ProxyQuestion(epoch: primary.epoch, .touched(since: laterMark ?? mark))
        cancelHandler.ask(question, until: .after(Limit.cancel)) { [self] answer in
            guard case .touched(let ports) = answer else { return release(touchedPorts: nil) }
            release(touchedPorts: ports)
        }
    }

    /// - Parameters:
    ///   - ports: the ports of the sessions that the cancel may have touched; nil for all.
    ///   - isCertain: no signal can come any more.
    private func release(touchedPorts ports: Set<UInt16>?, isCertain: Bool = true) {
        for worker in cancelHandler.workers { worker.endHold(id, touchedPorts: ports, isCertain: isCertain) }
    }
}

extension Worker {
    fileprivate func beginHold(
        _ id: UInt64, at primary: ProxyTarget, _ done: @escaping @Sendable (()) -> Void
    ) {
        loop.post { [self] in
            for session in sessions.values where session.canBeCancelled(at: primary.address) {
                session.holds[id] = primary.epoch
                // A reply that went on during this hold would bring a statement, which counts as touched.
                if let reply = session.heldReply, reply.readAt.elapsed < Limit.furtherHolds {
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
    /// A client has no key to cancel with before the server has answered its login.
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

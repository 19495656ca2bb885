internal import Platform
internal import Synchronization

/// The second half of a move: a session without a server logs in at a primary, and the proxy restores the
/// session's saved state (its *image*) there. The client's messages wait until the whole state is restored.
extension KeptSession {
    /// Asks the agent of `target` whether that primary has all of this session's commits. If so, connects to
    /// the primary. If commits may be missing, terminates the session.
    func resume(at target: ProxyTarget) {
        guard let move, let image = move.image else { return giveUp(.unreadable) }
        if let obstacle = knownObstacle { return giveUp(obstacle) }
        (phase, move.triedAt) = (.asking, BootClock.now())
        keeper.ask(role: user, since: image.epoch, at: target.epoch) { [weak self] admission in
            guard let self, phase == .asking, session.kept === self else { return }
            guard let admission else { return loseServer() }
            guard let end = admission.historyEnd, image.position <= end else { return giveUp(.history) }
            (move.epoch, move.verifier, phase) = (target.epoch, admission.verifier, .connecting)
            session.packet = isEncrypted ? .encryptionRequest : .session
            session.received = isEncrypted ? StartupPacket.sslRequest : startup
            (session.packetLength, session.stage) = (session.received.count, .waiting)
            session.tryConnect()
        }
    }

    /// Starts the login at the new server. The connection must already be established, with TLS if the
    /// client's connection uses TLS.
    ///
    /// - Parameter sent: The number of bytes of the startup packet that have already been sent to the server.
    func logIn(after sent: Int = 0) {
        perform { () throws(SessionStopReason) in
            guard let move, session.target?.epoch == move.epoch else { throw .serverLost }
            let isStranger = session.serverTLS.map { !worker.tls.knows($0) } ?? false
            move.login = RepeatedLogin(
                transcript.login, verifier: move.verifier.take(), binding: session.serverTLS?.binding ?? [],
                isStranger: isStranger)
            session.enterRelayingStage()
            (session.received, phase) = ([], .loggingIn)
            try send(toServer: Array(startup[sent...]))
        }
    }

    func handleWhileResuming(_ frame: ProtocolMessage, _ move: SessionMoveState) throws(SessionStopReason) {
        switch frame.type {
        case "N", "v": break
        case "E" where frame.isFatal:
            keeper.log(refusal: frame)
            // SQLSTATE 57Pxx means that the server is starting or stopping, so the proxy tries again later.
            if frame.field("C").hasPrefix("57P") { throw .serverLost }
            // After SQLSTATE class 53 (insufficient resources) the proxy retries a few times, because a
            // connection slot may soon be free. New clients no longer wait for this session, though.
            (move.refusals, move.absence) = (move.refusals + 1, nil)
            let most = move.isListener ? ProxyLimits.crowdedListenerLogins : ProxyLimits.crowdedLogins
            throw frame.field("C").hasPrefix("53") && move.refusals < most
                ? .serverLost : .obstacle(.loginRefused)
        case _ where phase == .restoring:
            move.restoration?.handle(frame)
            if move.restoration?.isAnswered == true { try finishRestoring(move) }
        case "R":
            let answer = Result { () throws(SessionObstacle) in try move.login?.answer(frame) ?? [] }
            try send(toServer: answer.mapError(SessionStopReason.obstacle).get())
        case "K": move.serverKey = frame.body
        case "Z" where move.login?.isAccepted == true:
            (move.login, move.restoration, phase) = (nil, move.image?.restoration(for: user), .restoring)
            try send(toServer: move.restoration?.finish() ?? [])
        default: throw .obstacle(.loginRefused)
        }
    }

    private func finishRestoring(_ move: SessionMoveState) throws(SessionStopReason) {
        guard let image = move.image, let restoration = move.restoration.take() else { return }
        keeper.log(restoration)
        do { try image.verify(restoration, at: move.epoch) } catch { throw .obstacle(error) }
        transcript.prepared.arrived(with: image.statements)
        if transcript.unnamed != .none, !image.statements.contains(where: \.name.isEmpty) {
            transcript.unnamed = .lost
        }
        try reportParameters(move)
        if move.isListener { phase = .listening } else { arrive() }
    }

    /// Completes the move. If the server is in the middle of a message, the session stays held until that
    /// message is complete.
    func arrive() {
        worker.cancelHandler.keys.note(self, as: move?.serverKey ?? [])
        guard !keeper.isHolding else {
            // The session has returned to a primary that is about to stop, so it is held again. Its image is
            // still valid.
            let image = move?.finding
            (phase, move) = (.held, SessionMoveState())
            move?.finding = image
            return
        }
        if !keeper.isParking { worker.counters.moved.add(1, ordering: .relaxed) }
        if flow.server.isBetweenMessages { return (phase, move) = (.relaying, nil) }
        (phase, move) = (.held, SessionMoveState())
        move?.isExcused = true
    }
}

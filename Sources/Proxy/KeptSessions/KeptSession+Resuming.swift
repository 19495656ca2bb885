internal import Synchronization

/// How a detached session goes on at the next primary. The client's messages wait until all of it is there.
extension KeptSession {
    func resume(at target: ProxyTarget) {
        guard let move, let image = move.image else { return giveUp(.unreadable) }
        phase = .asking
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

    /// The connection is made, and encrypted if the client's is.
    ///
    /// - Parameter sent: how many bytes of the first packet the server has already.
    func logIn(after sent: Int = 0) {
        perform { kept throws(Stop) in
            let session = kept.session
            guard let move = kept.move, session.target?.epoch == move.epoch else { throw .serverLost }
            let isStranger = session.serverTLS.map { kept.keeper.tlsPolicy?.keys.know($0) != true } ?? false
            move.login = RepeatedLogin(
                kept.transcript.login, verifier: move.verifier.take(),
                binding: session.serverTLS?.binding ?? [],
                isStranger: isStranger)
            session.beginTalk()
            (session.received, kept.phase) = ([], .loggingIn)
            try kept.send(toServer: Array(kept.startup[sent...]))
        }
    }

    func takeWhileResuming(_ frame: Frame, _ move: Move) throws(Stop) {
        switch frame.type {
        case "N", "v": break
        case "E" where frame.isFatal:
            keeper.log(refusal: frame)
            // The server is starting or stopping, or has no room now.
            let passes = ["57P", "53"].contains(where: frame.field("C").hasPrefix)
            throw passes ? .serverLost : .obstacle(.loginRefused)
        case _ where phase == .restoring:
            move.restoration?.take(frame)
            if move.restoration?.isAnswered == true { try finishRestoring(move) }
        case "R":
            let answer = Result { () throws(SessionObstacle) in try move.login?.answer(frame) ?? [] }
            try send(toServer: answer.mapError(Stop.obstacle).get())
        case "K": move.serverKey = frame.body
        case "Z" where move.login?.isAccepted == true:
            (move.login, move.restoration, phase) = (nil, move.image?.restoration(for: user), .restoring)
            try send(toServer: move.restoration?.finish() ?? [])
        default: throw .obstacle(.loginRefused)
        }
    }

    private func finishRestoring(_ move: Move) throws(Stop) {
        guard let image = move.image, let restoration = move.restoration.take() else { return }
        keeper.log(restoration)
        let verdict = Result { () throws(SessionObstacle) in try image.verify(restoration) }
        if try !verdict.mapError(Stop.obstacle).get(), transcript.unnamed != .none {
            transcript.unnamed = .lost
        }
        try reportParameters(move)
        if move.isListener { phase = .listening } else { arrive() }
    }

    /// The session has moved. It is held until the server's current message is whole.
    func arrive() {
        worker.cancelHandler.keys.note(self, as: move?.serverKey ?? [])
        worker.counters.moved.add(1, ordering: .relaxed)
        if transcript.server.isBetweenMessages { return (phase, move) = (.relaying, nil) }
        (phase, move) = (.held, Move())
        move?.isExcused = true
    }
}

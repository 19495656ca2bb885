internal import Platform

/// How the proxy comes to end a session's TLS. It shakes hands with the server first, and shows the client
/// the server's own certificates, so that channel binding holds. Where it can't, TLS passes through.
extension Session {
    /// The server has agreed to TLS.
    func shakeHands() {
        guard let leg = TLSLeg(in: worker.keeper.room) else { return handshakeFailed() }
        (serverTLS, stage) = (leg, .handshaking)
        setTimer(.after(Limit.startup)) { $0.serverLost() }
        continueHandshake(leg, with: Bytes(start: nil, count: 0))
    }

    func readServerHandshake() {
        guard let server, let serverTLS else { return }
        switch try? Sockets.read(server.fd, into: worker.buffer) {
        case .bytes(let count): continueHandshake(serverTLS, with: Bytes(rebasing: worker.buffer[..<count]))
        case .wouldBlock: return
        case .closed, nil: serverLost()
        }
    }

    private func continueHandshake(_ leg: TLSLeg, with bytes: Bytes) {
        let step = leg.decrypt(bytes)
        guard !step.hasFailed, !step.isClosed, step.plain.isEmpty else { return handshakeFailed() }
        // A socket that has carried so little has room for it.
        guard let server, (try? Sockets.write(server.fd, step.answer)) == .bytes(step.answer.count) else {
            return serverLost()
        }
        guard leg.isEstablished else { return }
        if let kept { return kept.logIn() }
        guard let mirror = worker.keeper.tlsPolicy.flatMap({ leg.mirrored(by: $0.keys) }) else {
            return handshakeFailed()
        }
        guard answerRequest(.encryptionRequest, UInt8(ascii: "S")) else { return }
        clientTLS = mirror
        beginTalk()
        awaitStartup()
        let greeted = KeptSession(greeting: self)
        kept = greeted
        greeted.takeEarlyBytes()
    }

    private func handshakeFailed() {
        if let kept { return kept.giveUp(.loginRefused) }
        worker.keeper.noteForeignCertificate(at: target)
        passTLSThrough()
    }

    /// Begins again with another connection to the server, which shakes hands with the client itself.
    func passTLSThrough() {
        if answeredRequests.contains(.encryptionRequest) { received = StartupPacket.sslRequest + received }
        (kept, clientTLS, passesTLS) = (nil, nil, true)
        connectAnew()
    }

    /// Ends TLS in order, unless that would overtake bytes that wait.
    func closeTLS(_ tls: TLSLeg?, on fd: Int32, after pipe: Pipe) {
        guard let tls, !pipe.isBlocked, !pipe.hasEnded else { return }
        // A peer that misses the alert still sees the close.
        _ = try? Sockets.write(fd, tls.close())
    }
}

internal import Platform

/// How a session makes the proxy's own TLS connection to its server. The client is then shown the server's
/// own certificates, so that channel binding holds. Where the proxy lacks their key, TLS passes through.
extension Session {
    /// The server has agreed to TLS.
    func shakeHands() {
        guard let leg = TLSLeg(in: worker.tls.room) else { return handshakeFailed() }
        (serverTLS, stage) = (leg, .handshaking)
        setTimer(.after(Limit.startup)) { $0.serverLost() }
        continueHandshake(leg, with: [])
    }

    func readServerHandshake() {
        guard let server, let serverTLS else { return }
        switch try? Sockets.read(server.fd, into: worker.buffer) {
        case .bytes(let count): continueHandshake(serverTLS, with: Array(worker.buffer[..<count]))
        case .wouldBlock: return
        case .closed, nil: serverLost()
        }
    }

    private func continueHandshake(_ leg: TLSLeg, with bytes: [UInt8]) {
        wantServer([])
        worker.tls.handshakes.step(leg, with: bytes) { [weak self] step in
            guard let self, serverTLS === leg else { return }
            wantServer(.read)
            take(step, of: leg)
        }
    }

    private func take(_ step: HandshakeThread.Step, of leg: TLSLeg) {
        guard !step.hasFailed, !step.isClosed, step.plain.isEmpty else { return handshakeFailed() }
        // A socket that has carried so little has room for it.
        guard let server, (try? Sockets.write(server.fd, step.answer)) == .bytes(step.answer.count) else {
            return serverLost()
        }
        guard leg.isEstablished else { return }
        if packet.isCancel { return signal() }
        if let kept { return kept.logIn() }
        if worker.tls.knows(leg) { return meetClient(behind: leg) }
        // The operator may have replaced the key a moment ago. A session that passed through for that reason
        // would stay unread for all its life.
        wantServer([])
        worker.ask(ProxyQuestion(epoch: 0, .keys), within: .zero) { [weak self] _ in
            guard let self, stage == .handshaking, serverTLS === leg else { return }
            wantServer(.read)
            meetClient(behind: leg)
        }
    }

    private func meetClient(behind leg: TLSLeg) {
        if greeting != nil { return relayLogin() }
        guard let certificate = worker.tls.certificate(of: leg, at: target) else { return handshakeFailed() }
        greet(showing: certificate)
    }

    private func handshakeFailed() {
        if packet.isCancel { return serverLost() }
        if let kept { return kept.giveUp(.loginRefused) }
        worker.tls.noteForeignCertificate(at: target)
        if greeting == nil { passTLSThrough() } else { refuse(.certificateChanged) }
    }

    /// Begins again with another connection to the server, which shakes hands with the client itself.
    func passTLSThrough() {
        if stage == .decrypting { received = StartupPacket.sslRequest + received }
        if exchange(&isDirectTLS, with: false) {
            received.removeFirst(StartupPacket.sslRequest.count)
            (packet, packetLength, answeredRequests) = (.tls, received.count, [])
        }
        (greeting, clientTLS, passesTLS) = (nil, nil, true)
        connectAnew()
    }

    /// Ends TLS in order, unless that would overtake bytes that wait.
    func closeTLS(_ tls: TLSLeg?, on fd: Int32, after pipe: Pipe) {
        guard let tls, !tls.isLent, !pipe.isBlocked, !pipe.hasEnded else { return }
        // A peer that misses the alert still sees the close.
        _ = try? Sockets.write(fd, tls.close())
    }
}

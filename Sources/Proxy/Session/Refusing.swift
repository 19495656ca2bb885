internal import Glibc
internal import Platform

/// How a session refuses its client.
extension Session {
    func refuse(_ refusal: Refusal) {
        if let kept { return kept.giveUp(.loginRefused) }
        release()
        closeServer()
        acceptArrival()
        worker.refused(refusal)
        stage = .refusing(refusal)
        setTimer(.after(Limit.refusing)) { $0.end() }
        if clientTLS == nil { answer(refusal) } else { tell(refusal) }
    }

    /// Answers a request for encryption first, and then says why the client is refused.
    func answer(_ refusal: Refusal) {
        // A client that began with TLS has no other way to hear the reason.
        if isDirectTLS, let certificate = worker.tls.certificateForRefusal {
            return greet(showing: certificate, toRefuse: refusal)
        }
        while true {
            switch StartupPacket.parse(received, answered: answeredRequests) {
            case .incomplete:
                worker.noteUnfinished(self)
                return wantClient(.read)
            case .packet(let packet) where packet.kind == .encryptionRequest || packet.kind == .tls:
                if !passesTLS, let certificate = worker.tls.certificateForRefusal {
                    return greet(showing: certificate, toRefuse: refusal)
                }
                guard packet.kind != .tls else { return end() }
                guard answerRequest(packet.kind) else { return }
            case .packet(let packet) where packet.kind == .kerberosRequest:
                guard answerRequest(packet.kind) else { return }
            case .packet(let packet) where packet.kind.isCancel: return end()
            case .packet, .invalid: return tell(refusal)
            }
        }
    }

    /// Sends the error behind what the client has yet to get, and closes.
    func tell(_ refusal: Refusal) {
        let tls = clientTLS.take()
        var outcome = refusal.bytes.withUnsafeBytes { toClient.write($0, to: client.fd, through: tls) }
        if let tls, outcome == .goOn { outcome = toClient.write(tls.close(), to: client.fd) }
        (toClient.isEnding, greeting) = (true, nil)
        guard outcome == .goOn, toClient.flush(to: client.fd) == .goOn else { return end() }
        release()
        leave()
    }

    /// The client is being told the end, and has a moment to close once it has got all.
    func leave() {
        closeServer()
        (received, stage, slot) = ([], .leaving, nil)
        awaitClose(until: .after(Limit.lingering))
        wantClient(toClient.isBlocked ? [.read, .write] : .read)
    }

    /// The next statement of a client would make a closed socket drop what it has yet to send.
    private func awaitClose(until end: Deadline) {
        setTimer(.after(Limit.leaving)) { session in
            var queued: Int32 = 0
            let hasQueue = ioctl(session.client.fd, UInt(TIOCOUTQ), &queued) == 0 && queued > 0
            if end.isPast || !hasQueue && !session.toClient.isBlocked { return session.end() }
            session.awaitClose(until: end)
        }
    }

    func linger(_ ready: Readiness) {
        if ready.contains(.write), toClient.isBlocked {
            guard toClient.flush(to: client.fd) == .goOn else { return end() }
            if !toClient.isBlocked { wantClient(.read) }
        }
        guard ready.contains(.read) else { return }
        switch try? Sockets.read(client.fd, into: worker.buffer) {
        case .bytes, .wouldBlock: return
        case .closed, nil: end()
        }
    }
}

internal import Glibc
internal import Platform

/// The steps by which a session refuses its client: it sends an error message, and closes the connection once
/// the client has had time to read the message.
extension Session {
    func refuse(_ refusal: FatalClientError) {
        if let kept { return kept.giveUp(.loginRefused) }
        release()
        closeServer()
        acceptArrival()
        worker.refused(refusal)
        stage = .refusing(refusal)
        setTimer(.after(ProxyLimits.refusing)) { $0.end() }
        if clientTLS == nil { answer(refusal) } else { tell(refusal) }
    }

    /// Sends the client the error for `refusal`. If the client has requested encryption, that request is
    /// answered first, because libpq does not show an error that comes in reply to the request.
    func answer(_ refusal: FatalClientError) {
        // A client that started with a TLS handshake can read the error only inside TLS.
        if isDirectTLS, let certificate = worker.tls.certificateForRefusal {
            return startClientHandshake(showing: certificate, toRefuse: refusal)
        }
        while true {
            switch StartupPacket.parse(received, answered: answeredRequests) {
            case .incomplete:
                worker.noteUnfinished(self)
                return wantClient(.read)
            case .packet(let packet) where packet.kind == .encryptionRequest || packet.kind == .tls:
                if !passesTLS, let certificate = worker.tls.certificateForRefusal {
                    return startClientHandshake(showing: certificate, toRefuse: refusal)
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

    /// Sends the error message after any bytes that are still queued for the client, and then begins to close
    /// the connection.
    func tell(_ refusal: FatalClientError) {
        let tls = clientTLS.take()
        var outcome = refusal.bytes.withUnsafeBytes { toClient.write($0, to: client.fd, through: tls) }
        if let tls, outcome == .goOn { outcome = toClient.write(tls.close(), to: client.fd) }
        (toClient.isEnding, greeting) = (true, nil)
        guard outcome == .goOn, toClient.flush(to: client.fd) == .goOn else { return end() }
        release()
        leave()
    }

    /// Closes the connection to the server, and keeps the client's connection open for a short time, so that
    /// the client can read its last bytes and disconnect.
    func leave() {
        closeServer()
        (received, stage, slot) = ([], .leaving, nil)
        awaitClose(until: .after(ProxyLimits.lingering))
        wantClient(toClient.isBlocked ? [.read, .write] : .read)
    }

    /// Ends the session once all queued bytes have reached the client, or at the deadline `end`. The socket
    /// is not closed earlier, because more input from the client would then make the kernel reset the
    /// connection and discard the unsent bytes.
    private func awaitClose(until end: Deadline) {
        setTimer(.after(ProxyLimits.leaving)) { session in
            var queued: Int32 = 0
            let hasQueue = ioctl(session.client.fd, UInt(TIOCOUTQ), &queued) == 0 && queued > 0
            if end.isPast || !hasQueue && !session.toClient.isBlocked { return session.end() }
            session.awaitClose(until: end)
        }
    }

    /// Handles the client's socket while the session is closing: writes the queued bytes, discards the
    /// client's input, and ends the session when the client disconnects.
    func linger(_ ready: IOReadiness) {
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

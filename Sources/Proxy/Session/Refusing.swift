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
        answer(refusal)
    }

    /// Refuses encryption first if that is asked for, then says why.
    func answer(_ refusal: Refusal) {
        while true {
            switch StartupPacket.parse(received, answered: answeredRequests) {
            case .incomplete:
                worker.noteUnfinished(self)
                return wantClient(.read)
            case .packet(let packet)
            where packet.kind == .encryptionRequest || packet.kind == .kerberosRequest:
                guard answerRequest(packet.kind) else { return }
            case .packet(let packet) where packet.kind == .tls || packet.kind.isCancel: return end()
            case .packet, .invalid: return tell(refusal)
            }
        }
    }

    func tell(_ refusal: Refusal) {
        // A socket that has carried nothing yet has room for a sentence.
        guard (try? Sockets.write(client.fd, refusal.bytes)) == .bytes(refusal.bytes.count) else {
            return end()
        }
        Sockets.shutdownWriting(client.fd)
        leave()
    }

    /// The client has been told the end, and has a moment to close.
    func leave() {
        closeServer()
        received = []
        stage = .leaving
        setTimer(.after(Limit.leaving)) { $0.end() }
        wantClient(.read)
    }

    func discard() {
        switch try? Sockets.read(client.fd, into: worker.buffer) {
        case .bytes, .wouldBlock: return
        case .closed, nil: end()
        }
    }
}

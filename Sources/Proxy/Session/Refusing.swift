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

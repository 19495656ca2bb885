internal import Glibc
internal import Platform

/// Decides when the first packet inside TLS goes to the primary. That packet may be a cancel.
struct FirstPacketGate {
    enum Step {
        case following
        /// The last proxy decides. This one only sees whether the client logs in.
        case watching
        /// The packet waits until the proxies hold back the primary's replies.
        case preparing(EncryptedCancel)
        /// The server has the packet, and the proxies wait to hear what it was.
        case delivered(EncryptedCancel)
    }

    var tls = TLSOpening()
    var step = Step.following
    var isAsking = false
    /// The newest answer to whether commits are stalled, and until when it counts.
    var isStalled = false
    var knownUntil = Deadline.zero
    /// Set while the packet waits for a primary to be named.
    var giveUpAt: Deadline?
}

extension Session {
    // MARK: Before the server has the packet

    /// Looks at what was just read from the client, and sets `toServer.isHeld` while that has to wait.
    func gateClientBytes() {
        gate?.tls.takeFromClient(toServer.pending)
        decideAtGate()
    }

    private func decideAtGate() {
        if case .preparing = gate?.step { return toServer.isHeld = true }
        toServer.isHeld = false
        guard let gate, case .following = gate.step, let target else { return }
        let current = worker.current(target)
        let primary = current ?? target
        if primary.isStandby { return decideAtStandby(isKnownStandby: current != nil) }
        let finding = gate.tls.finding
        let isKnown = !gate.knownUntil.isPast
        if finding >= .possibleCancel || finding == .likelyLogin && isKnown && gate.isStalled {
            let cancel = EncryptedCancel(session: id, worker: worker, primary: primary, finding: finding)
            self.gate?.step = .preparing(cancel)
            toServer.isHeld = true
            return cancel.begin(peers: worker.peerProxies)
        }
        if isKnown || worker.peerProxies == nil { return }
        // The agent is asked during the handshake already, so that a login seldom waits for the answer.
        toServer.isHeld = finding != .handshake
        if !gate.isAsking { worker.cancelHandler.askWhetherStalled(primary.epoch, for: id, of: worker) }
        self.gate?.isAsking = true
    }

    /// No commit waits at a standby. But while no primary is named, this one may have been promoted.
    private func decideAtStandby(isKnownStandby: Bool) {
        guard let gate else { return }
        // This node's agent names its own server as the primary before any client of 5432 gets there.
        let isLocal = leg == .alias || seenAs?.host == serverAddress?.host
        let harmless: TLSOpening.Finding = isLocal ? .possibleCancel : .likelyLogin
        if isKnownStandby || gate.tls.finding <= harmless { return }
        toServer.isHeld = true
        let giveUpAt = gate.giveUpAt ?? BootClock.now() + Limit.cancel
        self.gate?.giveUpAt = giveUpAt
        afterDelay(Limit.retry) { BootClock.now() < giveUpAt ? $0.decideAgain() : $0.end() }
    }

    private func decideAgain() {
        guard toServer.isHeld else { return }
        decideAtGate()
        relayServer(.write)
    }

    func learnWhetherStalled(_ isStalled: Bool) {
        gate?.isAsking = false
        gate?.isStalled = isStalled
        gate?.knownUntil = BootClock.now() + Limit.stallAnswer
        decideAgain()
    }

    /// Lets the waiting packet go to the server.
    ///
    /// - Parameter isWatched: proxies hold back replies until they hear what the packet was.
    func deliverFirstPacket(isWatched: Bool) {
        guard case .preparing(let cancel) = gate?.step else { return }
        if isWatched {
            gate?.step = .delivered(cancel)
            afterDelay(Limit.cancel) {
                $0.gate?.tls.isAnswered == true ? $0.reportFirstPacket(.signalled) : $0.end()
            }
        } else {
            gate = nil
        }
        toServer.isHeld = false
        relayServer(.write)
    }

    // MARK: Afterwards

    /// Looks at what was just read from the server.
    func gateServerBytes() {
        let wasAnswered = gate?.tls.isAnswered
        gate?.tls.takeFromServer(toClient.pending)
        guard let gate else { return }
        switch gate.step {
        case .following, .watching: if gate.tls.isAnswered, !toServer.isHeld { self.gate = nil }
        case .preparing: break
        case .delivered:
            if gate.tls.isLogin { return reportFirstPacket(.login) }
            if toClient.isEnding { return reportFirstPacket(.signalled) }
            // A login without a password gets one answer only, as does a cancel whose alert is padded.
            if wasAnswered != gate.tls.isAnswered {
                afterDelay(Limit.secondAnswer) { $0.reportFirstPacket(.signalled) }
            }
        }
    }

    private func reportFirstPacket(_ outcome: ReplyHold.Outcome) {
        guard case .delivered(let cancel) = gate?.step else { return }
        gate = nil
        cancel.end(outcome)
    }

    /// The session ends. The server may still act on a packet that it has, until it closes its side.
    func abandonGate() {
        switch gate?.step {
        case .preparing(let cancel): cancel.end(.login)
        case .delivered(let cancel): cancel.end(whenClosed: server.map { fcntl($0.fd, F_DUPFD_CLOEXEC, 0) })
        case .following, .watching, nil: break
        }
        gate = nil
    }

    /// A timer beside the session's own, which a held reply may need. It does nothing once the gate is gone.
    private func afterDelay(_ delay: Duration, _ expired: @escaping (Session) -> Void) {
        worker.loop.after(delay) { [weak self] in
            if let self, gate != nil { expired(self) }
        }
    }
}

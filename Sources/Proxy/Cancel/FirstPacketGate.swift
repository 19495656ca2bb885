internal import Glibc
internal import Platform

/// The state with which a session decides when to forward the first packet of a TLS connection that the proxy
/// can't decrypt. That packet may be a cancel request, which could make the primary acknowledge a commit that
/// is not replicated (docs/internals/cancels.md).
struct FirstPacketGate {
    /// How far the handling of the first encrypted packet has progressed.
    enum Step {
        case following
        /// The connection goes to a pooler or to another proxy, so the proxy on the server's machine makes
        /// the decision. This proxy only watches whether the client logs in.
        case watching
        /// The packet waits until all proxies are holding back the primary's replies.
        case preparing(EncryptedCancelDelivery)
        /// The server has the packet. The proxies hold back replies until they learn whether it was a login
        /// or a cancel request.
        case delivered(EncryptedCancelDelivery)
    }

    var tls = TLSFirstPacketClassifier()
    var step = Step.following
    var isAsking = false
    /// The agent's latest answer to whether commits are stalled waiting for standbys, and the time until
    /// which that answer is valid.
    var isStalled = false
    var knownUntil = Deadline.zero
    /// The time at which the session ends if the packet is still waiting for a primary to be known; nil if
    /// the packet has not had to wait for that.
    var giveUpAt: Deadline?
}

extension Session {
    // MARK: Before the server has the packet

    /// Examines the bytes that were just read from the client, and sets `toServer.isHeld` if they must not be
    /// forwarded yet.
    func gateClientBytes() {
        gate?.tls.handleClientBytes(toServer.pending)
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
            let cancel = EncryptedCancelDelivery(
                session: id, worker: worker, primary: primary, finding: finding)
            self.gate?.step = .preparing(cancel)
            toServer.isHeld = true
            return cancel.begin(peers: worker.peerProxies)
        }
        if isKnown || worker.peerProxies == nil { return }
        // Ask the agent whether commits are stalled while the TLS handshake is still running, so that a login
        // seldom has to wait for the answer.
        toServer.isHeld = finding != .handshake
        if !gate.isAsking { worker.cancelHandler.askWhetherStalled(primary.epoch, for: id, of: worker) }
        self.gate?.isAsking = true
    }

    /// Decides whether the packet may go to a server that was chosen as a standby. A cancel is harmless on a
    /// standby, where no commit waits for replication. But while no primary is known, the server may have
    /// been promoted, so a suspicious packet waits.
    private func decideAtStandby(isKnownStandby: Bool) {
        guard let gate else { return }
        // The rule is less strict for a local server. If that server is promoted, this node's agent names it
        // as the primary before any client of the write port can reach it.
        let isLocal = leg == .alias || seenAs?.host == serverAddress?.host
        let harmless: TLSFirstPacketClassifier.PacketClassification = isLocal ? .possibleCancel : .likelyLogin
        if isKnownStandby || gate.tls.finding <= harmless { return }
        toServer.isHeld = true
        let giveUpAt = gate.giveUpAt ?? BootClock.now() + ProxyLimits.cancel
        self.gate?.giveUpAt = giveUpAt
        afterDelay(ProxyLimits.retry) { BootClock.now() < giveUpAt ? $0.decideAgain() : $0.end() }
    }

    private func decideAgain() {
        guard toServer.isHeld else { return }
        decideAtGate()
        relayServer(.write)
    }

    func learnWhetherStalled(_ isStalled: Bool) {
        gate?.isAsking = false
        gate?.isStalled = isStalled
        gate?.knownUntil = BootClock.now() + ProxyLimits.stallAnswer
        decideAgain()
    }

    /// Forwards the waiting packet to the server.
    ///
    /// - Parameter isWatched: true if the proxies are holding back replies until they learn what the packet
    ///   was.
    func deliverFirstPacket(isWatched: Bool) {
        guard case .preparing(let cancel) = gate?.step else { return }
        if isWatched {
            gate?.step = .delivered(cancel)
            afterDelay(ProxyLimits.cancel) {
                $0.gate?.tls.isAnswered == true ? $0.reportFirstPacket(.signalled) : $0.end()
            }
        } else {
            gate = nil
        }
        toServer.isHeld = false
        relayServer(.write)
    }

    // MARK: Afterwards

    /// Examines the bytes that were just read from the server, to find out whether the first packet was a
    /// login or a cancel request.
    func gateServerBytes() {
        let wasAnswered = gate?.tls.isAnswered
        gate?.tls.handleServerBytes(toClient.pending)
        guard let gate else { return }
        switch gate.step {
        case .following, .watching: if gate.tls.isAnswered, !toServer.isHeld { self.gate = nil }
        case .preparing: break
        case .delivered:
            if gate.tls.isLogin { return reportFirstPacket(.login) }
            if toClient.isEnding { return reportFirstPacket(.signalled) }
            // One reply is ambiguous: it can be a login without a password, or the padded TLS alert after a
            // cancel request. Assume a cancel unless a second reply follows soon.
            if wasAnswered != gate.tls.isAnswered {
                afterDelay(ProxyLimits.secondAnswer) { $0.reportFirstPacket(.signalled) }
            }
        }
    }

    private func reportFirstPacket(_ outcome: ReplyHold.Outcome) {
        guard case .delivered(let cancel) = gate?.step else { return }
        gate = nil
        cancel.end(outcome)
    }

    /// Removes the gate, because the connection to the server is being closed. If the server already has the
    /// packet, it may still act on it, so the proxies hold back replies until the server closes its side.
    func abandonGate() {
        switch gate?.step {
        case .preparing(let cancel): cancel.end(.login)
        case .delivered(let cancel): cancel.end(whenClosed: server.map { fcntl($0.fd, F_DUPFD_CLOEXEC, 0) })
        case .following, .watching, nil: break
        }
        gate = nil
    }

    /// Calls `expired` after the delay, unless the gate has been removed by then. It does not use the
    /// session's own timer, which a held reply may need.
    private func afterDelay(_ delay: Duration, _ expired: @escaping (Session) -> Void) {
        worker.loop.after(delay) { [weak self] in
            if let self, gate != nil { expired(self) }
        }
    }
}

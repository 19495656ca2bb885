internal import Glibc
internal import Platform

/// Safely delivers to the primary the first packet of a TLS connection that the proxy can't decrypt. That
/// packet may be a cancel request for any session, and could make Postgres acknowledge a commit that is not
/// replicated.
///
/// Before the server gets the packet, every proxy of the cluster starts a `ReplyHold`, which holds back the
/// primary's replies. The holds end when this proxy knows what the packet was. A *mark* identifies a snapshot
/// of all backends, from which the primary's agent later determines the sessions that the packet may have
/// affected.
///
/// `@unchecked Sendable`: the state is accessed only on the proxy's main event loop. The session's worker
/// posts its calls to that loop.
final class EncryptedCancelDelivery: @unchecked Sendable {
    private let session: UInt64
    private let worker: RelayWorker
    private let primary: ProxyTarget
    private let finding: TLSFirstPacketClassifier.PacketClassification
    private let giveUpAt = BootClock.now() + ProxyLimits.cancel
    private var hold: ReplyHold?
    private var peers: [PeerReplyHoldClient] = []
    /// Whether the packet is still waiting: it has been neither delivered nor abandoned.
    private var isWaiting = true
    private var laterMark: UInt64?

    private var cancelHandler: CancelHandler { worker.cancelHandler }

    init(
        session: UInt64, worker: RelayWorker, primary: ProxyTarget,
        finding: TLSFirstPacketClassifier.PacketClassification
    ) {
        (self.session, self.worker, self.primary, self.finding) = (session, worker, primary, finding)
    }

    /// Starts the steps that lead to the delivery of the packet.
    ///
    /// - Parameter peers: the addresses of the other members' proxies; nil if the agents do not support a
    ///   cluster-wide hold.
    func begin(peers: [SocketAddress]?) {
        cancelHandler.loop.post { [self] in
            ask(peers == nil ? .alone : .mark) { [self] answer in
                switch answer {
                case .alone(true): deliver()
                case .marked(let mark, let hosts): holdEverywhere(mark, peers ?? [], clientHosts: hosts)
                default: deliverOnceReplicated()
                }
            }
        }
    }

    func end(_ outcome: ReplyHold.Outcome) {
        cancelHandler.loop.post { [self] in
            isWaiting = false
            hold?.end(outcome, since: laterMark)
            for peer in peers { peer.end(outcome, since: laterMark) }
            (hold, peers) = (nil, [])
        }
    }

    /// Ends the holds once the server has closed its side of the connection `fd`, or after a timeout. This
    /// method takes ownership of `fd`, and closes it.
    func end(whenClosed fd: Int32?) {
        guard let fd, fd >= 0 else { return end(.unknown) }
        Sockets.shutdownWriting(fd)
        cancelHandler.loop.post { [self] in drain(fd, until: .after(ProxyLimits.cancel)) }
    }

    private func drain(_ fd: Int32, until deadline: Deadline) {
        cancelHandler.loop.once(fd, .read, until: deadline) { [self] isReady in
            if isReady, Sockets.take(from: fd) != nil { return drain(fd, until: deadline) }
            close(fd)
            end(isReady ? .signalled : .unknown)
        }
    }

    private func holdEverywhere(_ mark: UInt64, _ addresses: [SocketAddress], clientHosts: [String]?) {
        var (unanswered, unheld) = (Set(0...addresses.count), Set<Int>())
        func count(_ proxy: Int, isSafe: Bool) {
            let (isFirst, isLate) = (unanswered.remove(proxy) != nil, unheld.remove(proxy) != nil)
            if !isSafe { unheld.insert(proxy) }
            guard unanswered.isEmpty, isWaiting, isFirst || isLate else { return }
            if unheld.isEmpty { deliverOnceQuiet() } else if isFirst { deliverOnceReplicated() }
        }
        let request = ReplyHoldRequest(epoch: primary.epoch, mark: mark)
        hold = ReplyHold(cancelHandler: cancelHandler, primary: primary, mark: mark)
        hold?.begin { count(addresses.count, isSafe: true) }
        let hasAliases = clientHosts?.contains { SocketAddress(host: $0, port: 0)?.isAlias == true } ?? true
        peers = addresses.enumerated().map { index, address in
            // Find out whether this proxy may have sessions with the primary. Postgres sees the sessions of a
            // proxy on any loopback address as coming from 127.0.0.1. Sessions from an alias (a loopback
            // address that stands for a client's network) belong to the proxy on the primary's machine.
            let hasSessions =
                address.isLoopback || hasAliases && address.host == primary.address.host
                || clientHosts?.contains(address.host) ?? true
            return PeerReplyHoldClient(request, to: address, cancelHandler: cancelHandler) { answer in
                count(index, isSafe: answer == .holding || answer == .absent && !hasSessions)
            }
        }
    }

    /// Delivers the packet as soon as commits are confirmed as replicated, or else after a short delay and a
    /// second snapshot of the backends.
    ///
    /// While commits are stalled, any session that runs a statement during the cancel may be terminated.
    /// During the delay, sessions with short statements become idle because their replies are held back. The
    /// second snapshot shows that they are unaffected.
    private func deliverOnceQuiet() {
        // If replication was confirmed a moment ago, commits are at worst slow, which terminates no session.
        // A likely login is then delivered without waiting.
        if finding == .likelyLogin, cancelHandler.replicatedAt.elapsed < ProxyLimits.answer {
            return deliver()
        }
        var go: ((UInt64?) -> Void)? = { [self] mark in
            // Ignore a snapshot that was taken after the delivery, because it would miss the effects of the
            // cancel.
            guard isWaiting else { return }
            laterMark = mark
            deliver()
        }
        let (control, epoch) = (cancelHandler.control, primary.epoch)
        control?.ask(ProxyQuestion(epoch: epoch, .copies)) { if $0 == .copied { go.take()?(nil) } }
        cancelHandler.loop.after(ProxyLimits.quieting) {
            guard let go = go.take() else { return }
            control?.ask(ProxyQuestion(epoch: epoch, .mark)) {
                if case .marked(let mark, _) = $0 { go(mark) } else { go(nil) }
            }
        }
    }

    /// Delivers the packet although some proxy cannot hold back its replies. A packet that looks like a
    /// cancel request is delivered only after the agent confirms that commits are being replicated. A likely
    /// login is delivered at once, because an operator must be able to log in while replication is stalled.
    private func deliverOnceReplicated() {
        if finding == .likelyLogin { return deliver() }
        ask(.copies) { [self] _ in deliver() }
    }

    private func deliver() {
        isWaiting = false
        worker.deliverFirstPacket(of: session, isWatched: hold != nil)
    }

    private func ask(_ subject: ProxyQuestion.Subject, _ answered: @escaping (ProxyAnswer) -> Void) {
        cancelHandler.ask(ProxyQuestion(epoch: primary.epoch, subject), until: giveUpAt) { [self] answer in
            guard isWaiting else { return }
            if let answer { return answered(answer) }
            cancelHandler.complainOfEncryptedCancel()
            worker.end(session)
        }
    }
}

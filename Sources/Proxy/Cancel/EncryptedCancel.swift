internal import Glibc
internal import Platform

/// Takes a first packet inside TLS, which may be a cancel for any session, safely to the primary.
///
/// Every proxy of the cluster begins a `ReplyHold` before the server gets the packet, and ends it when this
/// proxy knows what the packet was.
///
/// `@unchecked Sendable`: all state is touched on the main loop only; the session's worker posts to it.
final class EncryptedCancel: @unchecked Sendable {
    private let session: UInt64
    private let worker: Worker
    private let primary: ProxyTarget
    private let finding: TLSOpening.Finding
    private let giveUpAt = BootClock.now() + Limit.cancel
    private var hold: ReplyHold?
    private var peers: [PeerHold] = []
    /// The packet is neither delivered nor given up.
    private var isWaiting = true
    private var laterMark: UInt64?

    private var cancelHandler: CancelHandler { worker.cancelHandler }

    init(session: UInt64, worker: Worker, primary: ProxyTarget, finding: TLSOpening.Finding) {
        (self.session, self.worker, self.primary, self.finding) = (session, worker, primary, finding)
    }

    /// - Parameter peers: the other members' proxies; nil when the agents cannot support a hold.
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

    /// Ends when the server has closed its side of `fd`, which this call takes over.
    func end(whenClosed fd: Int32?) {
        guard let fd, fd >= 0 else { return end(.unknown) }
        Sockets.shutdownWriting(fd)
        cancelHandler.loop.post { [self] in drain(fd, until: .after(Limit.cancel)) }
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
        let request = HoldRequest(epoch: primary.epoch, mark: mark)
        hold = ReplyHold(cancelHandler: cancelHandler, primary: primary, mark: mark)
        hold?.begin { count(addresses.count, isSafe: true) }
        let hasAliases = clientHosts?.contains { SocketAddress(host: $0, port: 0)?.isAlias == true } ?? true
        peers = addresses.enumerated().map { index, address in
            // The sessions of a proxy on a loopback address come from 127.0.0.1, whichever address it has.
            // Those that come from an alias belong to the proxy beside the primary.
            let hasSessions =
                address.isLoopback || hasAliases && address.host == primary.address.host
                || clientHosts?.contains(address.host) ?? true
            return PeerHold(request, to: address, cancelHandler: cancelHandler) { answer in
                count(index, isSafe: answer == .holding || answer == .absent && !hasSessions)
            }
        }
    }

    /// While commits are stalled, any session that runs during the cancel may be closed. But the held replies
    /// soon leave those with short statements idle, and a mark from then on clears them.
    private func deliverOnceQuiet() {
        // Commits that are only slow close no session, and logins should not wait for them.
        if finding == .likelyLogin, cancelHandler.replicatedAt.elapsed < Limit.answer { return deliver() }
        var go: ((UInt64?) -> Void)? = { [self] mark in
            // A mark from after the delivery would miss what the cancel has done.
            guard isWaiting else { return }
            laterMark = mark
            deliver()
        }
        let (control, epoch) = (cancelHandler.control, primary.epoch)
        control?.ask(ProxyQuestion(epoch: epoch, .copies)) { if $0 == .copied { go.take()?(nil) } }
        cancelHandler.loop.after(Limit.quieting) {
            guard let go = go.take() else { return }
            control?.ask(ProxyQuestion(epoch: epoch, .mark)) {
                if case .marked(let mark, _) = $0 { go(mark) } else { go(nil) }
            }
        }
    }

    /// Some proxy cannot hold back its replies. So what looks like a cancel goes on only while commits are
    /// replicated. A login must get in even then: it may be the operator's.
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

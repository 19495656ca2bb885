internal import Glibc
internal import Platform

/// The packet with which one proxy asks another proxy to hold back the primary's replies (see `ReplyHold`).
/// It is sent to the other proxy's client port, in place of a startup packet.
///
/// The other proxy answers `H` once the hold is in force. To end the hold, the asking proxy sends one byte,
/// the `ReplyHold.Outcome`, optionally followed by a later `mark` (the ID of a snapshot of the primary's
/// backends).
struct ReplyHoldRequest: Equatable {
    static let code: UInt32 = 80_877_199
    static let length = 24
    static let holding = UInt8(ascii: "H")

    let epoch: UInt64
    let mark: UInt64

    var bytes: [UInt8] {
        [UInt64(Self.length) << 32 | UInt64(Self.code), epoch, mark].flatMap(\.bigEndianBytes)
    }
}

/// Sends a `ReplyHoldRequest` to one other proxy, and later ends that proxy's hold. Used only on the main
/// event loop.
final class PeerReplyHoldClient {
    /// How the other proxy responded to the request.
    enum Answer {
        case holding
        /// The other end answered with something other than `H`: it is not a proxy, or it rejected the
        /// request.
        case refused
        case absent
    }

    private let address: SocketAddress
    private let cancelHandler: CancelHandler
    private var answered: ((Answer) -> Void)?
    /// The socket to the other proxy. It is set from the time that proxy confirms the hold until the hold is
    /// ended.
    private var connection: Int32?
    private var ending: [UInt8]?

    /// Connects to the proxy at `address` and sends the request.
    ///
    /// - Parameter answered: called with the proxy's answer. If the proxy did not answer the previous request
    ///   in time, `answered` is first called with `.absent`, so that a dead machine does not delay every
    ///   login. A second call then brings the actual answer.
    init(
        _ request: ReplyHoldRequest, to address: SocketAddress, cancelHandler: CancelHandler,
        answered: @escaping (Answer) -> Void
    ) {
        (self.address, self.cancelHandler, self.answered) = (address, cancelHandler, answered)
        guard let fd = try? Sockets.connect(to: address) else {
            tell(.absent)
            return
        }
        if cancelHandler.silentPeers.contains(address) { answered(.absent) }
        let deadline = BootClock.now() + ProxyLimits.answer
        cancelHandler.loop.once(fd, .write, until: deadline) { [self] isReady in
            guard isReady, (try? Sockets.write(fd, request.bytes)) == .bytes(ReplyHoldRequest.length) else {
                return conclude(fd, nil, isInTime: isReady)
            }
            cancelHandler.loop.once(fd, .read, until: deadline) { [self] isReady in
                conclude(fd, isReady ? Sockets.take(from: fd)?.first : nil, isInTime: isReady)
            }
        }
    }

    func end(_ outcome: ReplyHold.Outcome, since laterMark: UInt64?) {
        ending = [outcome.rawValue] + (laterMark?.bigEndianBytes ?? [])
        if let ending, let connection = connection.take() { send(ending, on: connection) }
    }

    private func conclude(_ fd: Int32, _ byte: UInt8?, isInTime: Bool) {
        if isInTime {
            cancelHandler.silentPeers.remove(address)
        } else {
            cancelHandler.silentPeers.insert(address)
        }
        guard byte == ReplyHoldRequest.holding else {
            // Send the outcome "no cancel" before closing. Otherwise a proxy that reads the request late
            // would treat the outcome as unknown, and keep holding all its sessions.
            send([ReplyHold.Outcome.login.rawValue], on: fd)
            return tell(byte == nil ? .absent : .refused)
        }
        if let ending { send(ending, on: fd) } else { connection = fd }
        tell(.holding)
    }

    private func tell(_ answer: Answer) {
        answered?(answer)
        answered = nil
    }

    private func send(_ ending: [UInt8], on fd: Int32) {
        // A failed write is ignored. The other proxy then treats the outcome as unknown, which is safe.
        _ = try? Sockets.write(fd, ending)
        close(fd)
    }
}

extension Session {
    /// Handles another proxy's request for a hold: passes a duplicate of the socket to the main event loop,
    /// and ends this session.
    func serve(_ request: ReplyHoldRequest) {
        defer { end() }
        // If bytes follow the request, they are its outcome. The other proxy has then stopped waiting, and no
        // hold is needed.
        guard received.count == ReplyHoldRequest.length, let primary = worker.primaryRoute?.target,
            primary.epoch == request.epoch
        else { return }
        let (fd, cancelHandler) = (fcntl(client.fd, F_DUPFD_CLOEXEC, 0), worker.cancelHandler)
        if fd >= 0 { cancelHandler.loop.post { cancelHandler.serve(request, at: primary, on: fd) } }
    }
}

extension CancelHandler {
    fileprivate func serve(_ request: ReplyHoldRequest, at primary: ProxyTarget, on fd: Int32) {
        guard servedHolds < ProxyLimits.servedHolds else {
            close(fd)
            return
        }
        servedHolds += 1
        let hold = ReplyHold(cancelHandler: self, primary: primary, mark: request.mark)
        hold.begin { [self] in
            // If the write fails, the read below finds the connection closed.
            _ = try? Sockets.write(fd, [ReplyHoldRequest.holding])
            loop.once(fd, .read, until: .after(ProxyLimits.hold)) { [self] isReady in
                let ending = isReady ? Sockets.take(from: fd) ?? [] : []
                close(fd)
                servedHolds -= 1
                let laterMark = ending.count == 9 ? UInt64(bigEndianBytes: ending[1...]) : nil
                hold.end(ending.first.flatMap(ReplyHold.Outcome.init) ?? .unknown, since: laterMark)
            }
        }
    }
}

extension EventLoop {
    /// Waits for one event on `fd`, and calls `done` once. `done` gets true when `fd` is ready, and false at
    /// the deadline or if `fd` can't be watched.
    func once(_ fd: Int32, _ interest: IOInterest, until deadline: Deadline, _ done: @escaping (Bool) -> Void)
    {
        let timer = at(deadline) { [unowned self] in
            unwatch(fd)
            done(false)
        }
        do {
            try watch(fd, interest) { [unowned self] _ in
                cancel(timer)
                unwatch(fd)
                done(true)
            }
        } catch {
            cancel(timer)
            at(.zero) { done(false) }
        }
    }
}

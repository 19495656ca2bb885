internal import Glibc
internal import Platform

/// The first packet with which one proxy asks another for a `ReplyHold`, on the port of the clients.
///
/// The other proxy answers `H` once it holds. Then it gets one byte, the `ReplyHold.Outcome`, and may get
/// a later mark with it. Judging by the first mark, as release 0.4 does, only holds more sessions.
struct HoldRequest: Equatable {
    static let code: UInt32 = 80_877_199
    static let length = 24
    static let holding = UInt8(ascii: "H")

    let epoch: UInt64
    let mark: UInt64

    var bytes: [UInt8] {
        [UInt64(Self.length) << 32 | UInt64(Self.code), epoch, mark].flatMap(\.bigEndianBytes)
    }
}

/// The asking side of a `HoldRequest`. Used on the main loop only.
final class PeerHold {
    enum Answer {
        case holding
        /// Something else answers there, or the proxy turns the request away.
        case refused
        case absent
    }

    private let address: SocketAddress
    private let cancelHandler: CancelHandler
    private var answered: ((Answer) -> Void)?
    /// Set once the other proxy holds.
    private var connection: Int32?
    private var ending: [UInt8]?

    /// - Parameter answered: a proxy that did not answer the last request in time is first told as absent,
    ///   so that a dead machine does not slow down each login. Its answer to this one follows.
    init(
        _ request: HoldRequest, to address: SocketAddress, cancelHandler: CancelHandler,
        answered: @escaping (Answer) -> Void
    ) {
        (self.address, self.cancelHandler, self.answered) = (address, cancelHandler, answered)
        guard let fd = try? Sockets.connect(to: address) else {
            tell(.absent)
            return
        }
        if cancelHandler.silentPeers.contains(address) { answered(.absent) }
        let deadline = BootClock.now() + Limit.answer
        cancelHandler.loop.once(fd, .write, until: deadline) { [self] isReady in
            guard isReady, (try? Sockets.write(fd, request.bytes)) == .bytes(HoldRequest.length) else {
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
        guard byte == HoldRequest.holding else {
            // A proxy that reads the request late must not take the close for a lost outcome.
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
        // A proxy that does not get the byte takes the outcome for unknown, which is safe.
        _ = try? Sockets.write(fd, ending)
        close(fd)
    }
}

extension Session {
    /// Another proxy asks for a hold. The connection goes to the main loop.
    func serve(_ request: HoldRequest) {
        defer { end() }
        // Bytes after the request are its outcome: the other proxy has stopped waiting.
        guard received.count == HoldRequest.length, let primary = worker.primaryRoute?.target,
            primary.epoch == request.epoch
        else { return }
        let (fd, cancelHandler) = (fcntl(client.fd, F_DUPFD_CLOEXEC, 0), worker.cancelHandler)
        if fd >= 0 { cancelHandler.loop.post { cancelHandler.serve(request, at: primary, on: fd) } }
    }
}

extension CancelHandler {
    fileprivate func serve(_ request: HoldRequest, at primary: ProxyTarget, on fd: Int32) {
        guard servedHolds < Limit.servedHolds else {
            close(fd)
            return
        }
        servedHolds += 1
        let hold = ReplyHold(cancelHandler: self, primary: primary, mark: request.mark)
        hold.begin { [self] in
            // If the write fails, the read below finds the connection closed.
            _ = try? Sockets.write(fd, [HoldRequest.holding])
            loop.once(fd, .read, until: .after(Limit.hold)) { [self] isReady in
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
    /// Calls `done` once: with true when `fd` is ready, with false at the deadline or if it can't be watched.
    func once(_ fd: Int32, _ interest: Interest, until deadline: Deadline, _ done: @escaping (Bool) -> Void) {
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

internal import Glibc
internal import Platform
internal import Synchronization

/// The buffer and state for one direction of a session: client to server, or server to client. Bytes are read
/// from a *source* socket and written to a *sink* socket.
struct RelayBuffer: Equatable, Sendable {
    /// The bytes that were read from the source but could not be written to the sink yet. The source is
    /// normally not read while any bytes are pending, which limits them to about `ProxyLimits.chunkBytes`.
    var pending: [UInt8] = []
    /// The number of bytes at the start of `pending` that have been written already.
    var written = 0
    /// Whether the source has reached end of file. The sink is shut down for writing once `pending` is
    /// written.
    var isEnding = false
    /// Whether the sink has been shut down for writing.
    var hasEnded = false
    /// Whether the last read ended with the server's ReadyForQuery message.
    private(set) var isBetweenCommands: Bool
    /// Whether forwarding is suspended. While this is true, all bytes that are read stay in `pending`.
    var isHeld = false
    /// The number of bytes read in this direction since the last read in the opposite direction.
    var streak = 0
    /// Whether reading is paused briefly, so that the data of a bulk transfer accumulates in the kernel.
    /// Forwarding each piece as it arrives would cost two wake-ups for every 8 kB.
    var isReadPaused = false

    init(isBetweenCommands: Bool = false) { self.isBetweenCommands = isBetweenCommands }

    var isBlocked: Bool { !pending.isEmpty }

    /// The result of an attempt to forward bytes.
    enum Outcome {
        case goOn
        /// The sink no longer accepts bytes, or one of the two connections has failed.
        case broken
    }

    /// Reads once from `source` and writes those bytes to `sink`. There is no loop: if more data is waiting,
    /// the event loop reports the socket again.
    mutating func move(
        from source: Int32, to sink: Int32, through buffer: UnsafeMutableRawBufferPointer,
        count: borrowing Atomic<UInt64>
    ) -> Outcome {
        switch try? Sockets.read(source, into: buffer) {
        case .wouldBlock: return .goOn
        case nil: return .broken
        case .closed:
            isEnding = true
            return finish(sink)
        case .bytes(let length):
            let bytes = UnsafeRawBufferPointer(rebasing: buffer[..<length])
            count.add(UInt64(length), ordering: .relaxed)
            isBetweenCommands = Self.endsWithReadyForQuery(bytes)
            noteRead(of: length)
            return write(bytes, to: sink)
        }
    }

    mutating func noteRead(of length: Int) {
        streak += length
        isReadPaused =
            streak > ProxyLimits.bulkBytes
            && (ProxyLimits.bulkPieceBytes..<ProxyLimits.chunkBytes).contains(length)
    }

    /// Resets the detection of bulk transfers. It is called when data arrives in the opposite direction.
    mutating func endStreak() { (streak, isReadPaused) = (0, false) }

    /// Writes as many of the bytes as the sink accepts without blocking, and keeps the rest in `pending`.
    mutating func write(_ bytes: UnsafeRawBufferPointer, to sink: Int32) -> Outcome {
        if isHeld || isBlocked {
            pending += bytes
            return .goOn
        }
        switch try? Sockets.write(sink, bytes) {
        case .bytes(bytes.count): break
        case .bytes(let some): pending = Array(UnsafeRawBufferPointer(rebasing: bytes[some...]))
        case .wouldBlock: pending = Array(bytes)
        case .closed, nil: return .broken
        }
        return .goOn
    }

    /// Returns whether the bytes end with a ReadyForQuery message: the type 'Z', the length 5, and one byte
    /// of transaction status. Data that is encrypted with TLS does not match this pattern.
    private static func endsWithReadyForQuery(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard bytes.count >= 6 else { return false }
        let end = bytes.count - 6
        return bytes[end] == UInt8(ascii: "Z") && bytes[end + 4] == 5
            && bytes[end + 1] | bytes[end + 2] | bytes[end + 3] == 0
    }

    /// Writes as much of `pending` as the sink accepts. If the source has ended and nothing is left, it shuts
    /// the sink down for writing.
    mutating func flush(to sink: Int32) -> Outcome {
        while isBlocked, !isHeld {
            let outcome = pending.withUnsafeBytes { bytes in
                try? Sockets.write(sink, UnsafeRawBufferPointer(rebasing: bytes[written...]))
            }
            switch outcome {
            case .bytes(let count): written += count
            case .wouldBlock: return .goOn
            case .closed, nil: return .broken
            }
            if written == pending.count {
                pending = []
                written = 0
            }
        }
        return finish(sink)
    }

    private mutating func finish(_ sink: Int32) -> Outcome {
        if isEnding, !hasEnded, !isBlocked {
            Sockets.shutdownWriting(sink)
            hasEnded = true
        }
        return .goOn
    }
}

extension Session {
    // MARK: The first reply

    /// Whether the proxy may resend the client's bytes to another server if the current server is lost.
    ///
    /// That is allowed only while the client has sent one unencrypted startup packet and nothing more. The
    /// server may have acted on any later bytes. And a server that closes the connection after a direct TLS
    /// handshake may simply not support direct TLS.
    var canResendStartup: Bool { packet == .session && received.count == packetLength }

    /// Starts to relay in both directions. The saved bytes of the client are discarded, so the session can no
    /// longer be retried on another server.
    func commitToServer() {
        // Follow the session, that is, parse its messages. If the session goes to a pooler or to another
        // proxy, the proxy on the server's machine does that instead, unless this proxy must keep the session
        // across a switchover.
        if packet == .session, !isPooled, leg != .hop || worker.keeper.keeps(self) {
            let followed = follow(startup: Array(received[..<packetLength]))
            received[packetLength...].withUnsafeBytes(followed.notePassed)
        }
        received = []
        stage = .relaying
    }

    /// Checks, without consuming any bytes, whether the server has replied to the startup packet or has
    /// closed the connection.
    func peekFirstReply() {
        guard let server else { return }
        var byte: UInt8 = 0
        switch recv(server.fd, &byte, 1, Int32(MSG_PEEK)) {
        case 1:
            commitToServer()
            relayServer([.read, .write])
        case -1 where errno == EAGAIN || errno == EINTR: relayServer(.write)
        default: closedWithoutReply()
        }
    }

    /// Handles a server that closed the connection without any reply. The first time, the server may have
    /// crashed, so the session tries again. If the same server does so twice, the session ends, because it
    /// would otherwise retry forever.
    private func closedWithoutReply() {
        if target == silentTarget { return end() }
        silentTarget = target
        serverLost()
    }

    // MARK: Talking

    func relayClient(_ ready: IOReadiness) {
        if let followed { return followed.clientReady(ready) }
        guard let server else { return }
        var outcome = RelayBuffer.Outcome.goOn
        if ready.contains(.write), toClient.isBlocked { outcome = toClient.flush(to: client.fd) }
        if outcome == .goOn, ready.contains(.read), client.interest.contains(.read) {
            toClient.endStreak()
            noteRequest()
            toServer.isHeld = gate != nil
            outcome = toServer.move(
                from: client.fd, to: server.fd, through: worker.buffer, count: worker.traffic.toServer)
            if toServer.isHeld {
                gateClientBytes()
                if outcome == .goOn { outcome = toServer.flush(to: server.fd) }
            }
        }
        settle(outcome)
    }

    func relayServer(_ ready: IOReadiness) {
        if let followed { return followed.serverReady(ready) }
        guard let server else { return }
        var outcome = RelayBuffer.Outcome.goOn
        if ready.contains(.write), toServer.isBlocked { outcome = toServer.flush(to: server.fd) }
        if outcome == .goOn, ready.contains(.read), server.interest.contains(.read) {
            toServer.endStreak()
            toClient.isHeld = mustHoldReplies || gate != nil || login != nil
            outcome = toClient.move(
                from: server.fd, to: client.fd, through: worker.buffer, count: worker.traffic.toClient)
            if toClient.isHeld {
                gateServerBytes()
                watchLogin(toClient.pending)
                toClient.isHeld = mustHoldReplies && toClient.isBlocked
                if toClient.isHeld { holdBack() }
                if outcome == .goOn { outcome = toClient.flush(to: client.fd) }
            }
        }
        settle(outcome)
    }

    /// Ends the session if one side is gone, and otherwise chooses the socket events to wait for. A side is
    /// read only when all its earlier bytes have been forwarded, so a slow reader slows down its sender
    /// instead of filling the proxy's memory.
    private func settle(_ outcome: RelayBuffer.Outcome) {
        if outcome == .broken || toClient.hasEnded { return conclude(outcome) }
        wantClient(Self.interest(reading: toServer, writing: toClient))
        wantServer(Self.interest(reading: toClient, writing: toServer))
        if toServer.isReadPaused || toClient.isReadPaused { scheduleReadResume() }
    }

    /// Starts the timer that resumes reading after a bulk transfer was paused (see
    /// `RelayBuffer.isReadPaused`).
    func scheduleReadResume() {
        guard restTimer == nil else { return }
        restTimer = worker.loop.after(ProxyLimits.rest) { [weak self] in
            guard let self else { return }
            (restTimer, toServer.isReadPaused, toClient.isReadPaused) = (nil, false, false)
            if let followed { return followed.watch() }
            if stage == .relaying, server != nil { settle(.goOn) }
        }
    }

    /// Ends the session after a connection has failed or the server has closed. The proxy does not wait
    /// indefinitely for the client to close too, because an idle client may not notice for hours.
    private func conclude(_ outcome: RelayBuffer.Outcome) {
        if stage == .greeting { return closedWithoutReply() }
        if outcome == .broken || toServer.hasEnded { return end() }
        leave()
    }

    static func interest(reading source: RelayBuffer, writing sink: RelayBuffer) -> IOInterest {
        var interest: IOInterest = []
        if !source.isEnding, !source.isBlocked, !source.isReadPaused { interest.insert(.read) }
        if sink.isBlocked, !sink.isHeld { interest.insert(.write) }
        return interest
    }
}

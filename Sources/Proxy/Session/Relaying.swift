internal import Glibc
internal import Platform
internal import Synchronization

/// One direction of a session.
struct Pipe: Equatable, Sendable {
    /// What was read and could not be written yet; while there is any, no more is read. At most
    /// `Limit.chunkBytes`.
    var pending: [UInt8] = []
    /// How much of `pending` is written.
    var written = 0
    /// The source has said all; the sink is told so once `pending` is written.
    var isEnding = false
    /// The sink has been told.
    var hasEnded = false
    /// The last read ended with the server's ReadyForQuery.
    private(set) var isBetweenCommands: Bool
    /// What is read is kept in `pending` until this is false again.
    var isHeld = false
    /// Bytes read since the other side last spoke.
    var streak = 0
    /// A bulk stream is not read for a moment. Passed on piece by piece as it comes, it costs two wake-ups
    /// for each 8 kB.
    var isResting = false

    init(isBetweenCommands: Bool = false) { self.isBetweenCommands = isBetweenCommands }

    var isBlocked: Bool { !pending.isEmpty }

    enum Outcome {
        case goOn
        /// Nobody takes the bytes any more, or the connection failed.
        case broken
    }

    /// Reads once from `source` and writes once to `sink`: what is read together is small or soon comes
    /// again.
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
        isResting = streak > Limit.bulkBytes && (Limit.bulkPieceBytes..<Limit.chunkBytes).contains(length)
    }

    /// The other side has spoken, so this direction is no bulk stream any more.
    mutating func endStreak() { (streak, isResting) = (0, false) }

    /// Writes what the sink takes now, and keeps the rest.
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

    /// 'Z', the length 5, and one byte for the state of the transaction. Inside TLS it never looks like that.
    private static func endsWithReadyForQuery(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard bytes.count >= 6 else { return false }
        let end = bytes.count - 6
        return bytes[end] == UInt8(ascii: "Z") && bytes[end + 4] == 5
            && bytes[end + 1] | bytes[end + 2] | bytes[end + 3] == 0
    }

    /// Writes the pending bytes.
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

    /// Whether another server may still get what the client said, should this one be lost.
    ///
    /// Only a plain client's one packet: what follows it may have been acted on, and a server that closes at
    /// a greeting in TLS may just not know that.
    var isGreeting: Bool { packet == .session && received.count == packetLength }

    /// From now on nothing is said again to another server.
    func startTalking() {
        // The proxy beside the server follows the sessions that come to it from a pooler or another proxy.
        if packet == .session, !isPooled, leg != .hop || worker.keeper.keeps(self) {
            let followed = follow(startup: Array(received[..<packetLength]))
            received[packetLength...].withUnsafeBytes(followed.notePassed)
        }
        received = []
        stage = .relaying
    }

    /// Looks whether the server speaks or has gone, before anything is taken from it.
    func peekFirstReply() {
        guard let server else { return }
        var byte: UInt8 = 0
        switch recv(server.fd, &byte, 1, Int32(MSG_PEEK)) {
        case 1:
            startTalking()
            relayServer([.read, .write])
        case -1 where errno == EAGAIN || errno == EINTR: relayServer(.write)
        default: closedWithoutReply()
        }
    }

    /// The first silent close may mean that the server died. A second one is its answer, and more attempts
    /// would never end.
    private func closedWithoutReply() {
        if target == silentTarget { return end() }
        silentTarget = target
        serverLost()
    }

    // MARK: Talking

    func relayClient(_ ready: Readiness) {
        if let followed { return followed.clientReady(ready) }
        guard let server else { return }
        var outcome = Pipe.Outcome.goOn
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

    func relayServer(_ ready: Readiness) {
        if let followed { return followed.serverReady(ready) }
        guard let server else { return }
        var outcome = Pipe.Outcome.goOn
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

    /// Waits for what can be done next: a side is read only while all that came from it is passed on, so
    /// that a slow reader slows its writer and not this process.
    private func settle(_ outcome: Pipe.Outcome) {
        if outcome == .broken || toClient.hasEnded { return conclude(outcome) }
        wantClient(Self.interest(reading: toServer, writing: toClient))
        wantServer(Self.interest(reading: toClient, writing: toServer))
        if toServer.isResting || toClient.isResting { endRestSoon() }
    }

    func endRestSoon() {
        guard restTimer == nil else { return }
        restTimer = worker.loop.after(Limit.rest) { [weak self] in
            guard let self else { return }
            (restTimer, toServer.isResting, toClient.isResting) = (nil, false, false)
            if let followed { return followed.watch() }
            if stage == .relaying, server != nil { settle(.goOn) }
        }
    }

    /// One side is gone. A server that has ended hears nothing more; its client may not notice for hours.
    private func conclude(_ outcome: Pipe.Outcome) {
        if stage == .greeting { return closedWithoutReply() }
        if outcome == .broken || toServer.hasEnded { return end() }
        leave()
    }

    static func interest(reading source: Pipe, writing sink: Pipe) -> Interest {
        var interest: Interest = []
        if !source.isEnding, !source.isBlocked, !source.isResting { interest.insert(.read) }
        if sink.isBlocked, !sink.isHeld { interest.insert(.write) }
        return interest
    }
}

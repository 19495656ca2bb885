internal import Glibc
internal import Platform

/// Keeps a statement that the proxy is delaying (*holding*) from ever running if its client cancels it or
/// disconnects (docs/internals/sessions.md: Cancels).
extension KeptSession {
    /// The value of Linux's `POLLRDHUP`, the `poll` event that reports that the peer has closed its end of
    /// the connection.
    private static let peerHasClosed: Int32 = 0x2000
    private static let cancelled =
        ProtocolMessage("E", [UInt8]("SERROR\0VERROR\0C57014\0Mcanceling statement due to user request\0\0"))
        .bytes
    private static let ready = ProtocolMessage("Z", [UInt8(ascii: "I")]).bytes

    /// Whether this session has held messages and uses TLS. A cancel request for these messages would also be
    /// encrypted, so the proxy must first read the new TLS connections that are waiting.
    var needsScreening: Bool { isEncrypted && !unsent.isEmpty }

    /// Handles a cancel request by discarding the client's held statement, if there is one.
    ///
    /// - Returns: False if the session's statement is already at a server, which must then receive the cancel
    ///   request.
    func cancelHeldStatement() -> Bool {
        // Read from the client first, because the cancel request may have overtaken its statement.
        clientReady(.read)
        let isAtServer = flow.unanswered > 0 || flow.isBatchOpen
        if phase == .preparing || phase == .relaying && isAtServer { return false }
        if !unsent.isEmpty { perform { () throws(SessionStopReason) in try refuseUnsent() } }
        return true
    }

    /// Discards the held messages, and sends the client the error that Postgres sends for a cancelled
    /// statement. If more than one batch (a Query, or the messages up to a Sync) is held, the session is
    /// terminated instead, because the later batches might otherwise run without the first.
    private func refuseUnsent() throws(SessionStopReason) {
        var (reader, types, offset) = (FrameReader(), [Unicode.Scalar](), 0)
        unsent.withUnsafeBytes { bytes in
            while let piece = reader.next(in: bytes, at: &offset) { types.append(piece.type) }
        }
        let isWhole = types == ["Q"] || types.last == "S"
        guard types.dropLast(isWhole ? 1 : 0).allSatisfy("PBDEH".unicodeScalars.contains),
            reader.isBetweenMessages, phase != .relaying || flow.isIdle, !clientShows(POLLIN)
        else { throw .obstacle(.cancelled) }
        (unsent, cancelledBatch) = ([], isWhole ? nil : FrameReader())
        let answer = Self.cancelled + (isWhole ? Self.ready : [])
        try answer.lend { bytes throws(SessionStopReason) in try send(toClient: bytes) }
    }

    /// Discards the remaining messages of a cancelled batch, up to and including its Sync.
    ///
    /// - Returns: The bytes that follow the Sync, or all of `bytes` if no batch is being discarded.
    func skipCancelledBatch(in bytes: Bytes) throws(SessionStopReason) -> Bytes {
        var offset = 0
        while let piece = cancelledBatch?.next(in: bytes, at: &offset) {
            if piece.type == "X" { throw .clientLost }
            guard piece.type == "S", piece.isLast else { continue }
            guard phase != .relaying || flow.server.isBetweenMessages else {
                throw .obstacle(.cancelled)
            }
            cancelledBatch = nil
            try Self.ready.lend { bytes throws(SessionStopReason) in try send(toClient: bytes) }
        }
        return Bytes(rebasing: bytes[offset...])
    }

    /// Throws if the client has disconnected. This check runs before held messages are forwarded, so that the
    /// server does not run a statement that its client has abandoned.
    func requireClient() throws(SessionStopReason) {
        // When the proxy's buffer is full, the client's close may be queued behind bytes that the proxy
        // cannot read. So the proxy sends a harmless ParameterStatus. A closed socket answers any data with a
        // TCP reset, which discards those bytes and reveals the close.
        if unsent.count >= ProxyLimits.statementBytes, !isUnderHold, flow.server.isBetweenMessages,
            let known = transcript.parameters[[UInt8]("server_encoding")]
        {
            try ProtocolMessage("S", known).bytes.lend { bytes throws(SessionStopReason) in
                try send(toClient: bytes)
            }
        }
        if clientShows(Self.peerHasClosed) { throw .clientLost }
    }

    /// Whether `poll` reports `event` on the client's socket. The result is also true if the connection is
    /// broken.
    private func clientShows(_ event: Int32) -> Bool {
        var client = pollfd(fd: session.client.fd, events: Int16(event), revents: 0)
        return poll(&client, 1, 0) == 1
    }
}

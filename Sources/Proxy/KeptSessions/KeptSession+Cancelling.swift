internal import Glibc
internal import Platform

/// How a statement that the proxy holds is kept from running once its client has cancelled it or gone
/// (docs/internals/sessions.md: Cancels).
extension KeptSession {
    /// Linux's `POLLRDHUP`.
    private static let peerHasClosed: Int32 = 0x2000
    private static let cancelled =
        Frame("E", [UInt8]("SERROR\0VERROR\0C57014\0Mcanceling statement due to user request\0\0")).bytes
    private static let ready = Frame("Z", [UInt8(ascii: "I")]).bytes

    /// A cancel for what is held would come inside TLS.
    var needsScreening: Bool { isEncrypted && !unsent.isEmpty }

    /// - Returns: false when the session has a statement at a server, which must get the cancel.
    func cancelHeldStatement() -> Bool {
        // The cancel may have overtaken its statement.
        clientReady(.read)
        let isAtServer = flow.unanswered > 0 || flow.isBatchOpen
        if phase == .preparing || phase == .relaying && isAtServer { return false }
        if !unsent.isEmpty { perform { () throws(Stop) in try refuseUnsent() } }
        return true
    }

    /// Answers as a server does. With more than one batch, the others might run without the first.
    private func refuseUnsent() throws(Stop) {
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
        try answer.lend { bytes throws(Stop) in try send(toClient: bytes) }
    }

    /// Drops what is left of a cancelled batch, up to its Sync.
    ///
    /// - Returns: the bytes behind that.
    func skipCancelledBatch(in bytes: Bytes) throws(Stop) -> Bytes {
        var offset = 0
        while let piece = cancelledBatch?.next(in: bytes, at: &offset) {
            if piece.type == "X" { throw .clientLost }
            guard piece.type == "S", piece.isLast else { continue }
            guard phase != .relaying || flow.server.isBetweenMessages else {
                throw .obstacle(.cancelled)
            }
            cancelledBatch = nil
            try Self.ready.lend { bytes throws(Stop) in try send(toClient: bytes) }
        }
        return Bytes(rebasing: bytes[offset...])
    }

    /// Comes before the server gets what was held.
    func requireClient() throws(Stop) {
        // The close may wait behind bytes that the proxy has no room for. A closed socket answers any message
        // with a reset, and drops those bytes.
        if unsent.count >= Limit.statementBytes, !isUnderHold, flow.server.isBetweenMessages,
            let known = transcript.parameters[[UInt8]("server_encoding")]
        {
            try Frame("S", known).bytes.lend { bytes throws(Stop) in try send(toClient: bytes) }
        }
        if clientShows(Self.peerHasClosed) { throw .clientLost }
    }

    /// A broken connection shows every event.
    private func clientShows(_ event: Int32) -> Bool {
        var client = pollfd(fd: session.client.fd, events: Int16(event), revents: 0)
        return poll(&client, 1, 0) == 1
    }
}

internal import Platform

/// Restores each prepared statement of a session that has moved to another server, at the moment when the
/// client first uses that statement.
extension KeptSession {
    /// Starts to restore a prepared statement if the client's next unsent message uses one that the server
    /// does not have yet. The restoration begins only when the server has answered all earlier messages.
    func restoreWantedStatement() throws(SessionStopReason) {
        guard let type = unsent.first, !(isUnderHold && transcript.mayBeginTransaction(type)),
            case .statement(let key, let prefix) = unsent.withUnsafeBytes(transcript.use(by:)),
            let statement = transcript.prepared.dormant[key]
        else { return }
        if transcript.openRequests > 0, !exchange(&hasAskedForFlush, with: true) {
            try send(toServer: ProtocolMessage("H").bytes)
        }
        guard flow.unanswered <= 0, transcript.openRequests <= 0, flow.server.isBetweenMessages
        else {
            return
        }
        do throws(SessionObstacle) {
            preparation = try StatementRestoration(statement, after: prefix, in: transcript)
        } catch { throw .obstacle(error) }
        phase = .preparing
        try send(toServer: preparation?.begin() ?? [])
    }

    func handleWhilePreparing(_ piece: FrameReader.MessageFragment) throws(SessionStopReason) {
        guard let frame = preparation?.collector.handle(piece, limit: ProxyLimits.imageBytes) else { return }
        if frame.type == "A" || frame.isFatal || frame.type == "S" && transcript.note(parameter: frame) {
            try forward(frame)
            if frame.isFatal { throw .clientLost }
            return
        }
        let outcome = Result { () throws(SessionObstacle) in try preparation?.handle(frame) }
        switch try outcome.mapError(SessionStopReason.obstacle).get() {
        case nil: break
        case .request(let bytes): try send(toServer: bytes)
        case .done:
            guard let done = preparation.take() else { return }
            transcript.prepared.dormant[done.statement.key] = nil
            if done.isRestored {
                transcript.prepared.records[done.statement.key]?.shape = done.statement.shape
            }
            phase = .relaying
        case .failed(let error): try failBatch(with: error)
        }
    }

    /// Passes the error from a failed restoration to the client. After the error, the server skips all
    /// messages until a Sync, even a Query. So if the client's waiting message is a Query, the proxy replaces
    /// it with a Sync.
    private func failBatch(with error: ProtocolMessage) throws(SessionStopReason) {
        if unsent.first == UInt8(ascii: "Q") {
            let length = 1 + Int(UInt32(bigEndianBytes: unsent[1..<5]))
            guard length <= unsent.count else { throw .obstacle(.statement) }
            unsent.replaceSubrange(..<length, with: ProtocolMessage("S").bytes)
        }
        (preparation, phase, flow.isBatchOpen) = (nil, .relaying, true)
        error.bytes.withUnsafeBytes { _ = transcript.handleServerBytes($0) }
        try forward(error)
    }
}

internal import Platform
internal import Synchronization

/// The state of a session that holds back its server's replies because a cancel request may affect it.
///
/// Postgres reports a commit as successful when its wait for synchronous standbys is cancelled, and a
/// failover could then lose that commit. So the client gets a reply only after the commits before it are
/// replicated.
struct PostCancelReplyHold: Equatable {
    /// The epoch (election term) of the primary whose agent must confirm that commits are replicated.
    let epoch: UInt64
    /// The number of cancel requests for which Postgres may still signal the backend.
    var underWay = 0
    /// The time from which a cancel request is assumed to have no further effect; `.never` until a signal has
    /// been sent. If `lastBatch` can't be used, the hold ends once the client has sent a request after this
    /// time, and a reply that was read after this time has been released.
    var cancelExpiresAt = Instant.never
    /// The number of the last batch that the client had begun to send when the last signal was sent. A batch
    /// is a group of messages that one ReadyForQuery answers, counted as in
    /// `ProtocolMessageTracker.answered`.
    ///
    /// Postgres discards a pending cancel whenever it reads a message, so no later batch can be affected. The
    /// value is nil if the proxy can't count batches, or if a signal may have come later than the proxy
    /// knows.
    var lastBatch: Int? = 0
    /// The time at which the most recently held reply was read from the server.
    var readAt = Instant.zero
    /// The time at which the client last sent anything. The hold can't end by elapsed time alone, because
    /// Postgres keeps a cancel pending while it sends the rows of `INSERT … RETURNING` to a slow client, and
    /// commits only afterwards.
    var askedAt = Instant.zero

    /// Returns whether no cancel request can affect the session any more, so that the hold may end.
    ///
    /// - Parameter flow: the state of the session's protocol messages; nil if the proxy does not parse them.
    func isOver(after flow: ProtocolMessageTracker?) -> Bool {
        guard underWay == 0 else { return false }
        guard let flow, !flow.isCountUnreliable, let lastBatch else {
            return min(readAt, askedAt) > cancelExpiresAt
        }
        return flow.answered >= lastBatch
    }
}

/// Describes a reply that a session has read from its server, and is holding back from the client.
struct HeldReply {
    /// The sequence number of this reply among the session's held replies. It prevents a late confirmation
    /// for one reply from releasing the next reply.
    let number: UInt64
    /// The epoch (election term) of the primary whose agent must confirm that commits are replicated.
    let epoch: UInt64
    /// The IDs of the proxy-wide holds (`ReplyHold`) that delay this reply.
    var holds: Set<UInt64>
    let readAt = BootClock.now()
}

/// Identifies a session's connection to a server by the addresses of its two ends.
struct ServerConnection: Hashable, Sendable {
    let server: SocketAddress
    let client: SocketAddress
}

extension Session {
    /// The session's connection to its server; nil unless the session is relaying. Both ends are needed to
    /// identify it, because the kernel reuses a local port for connections to different destinations.
    var connection: ServerConnection? {
        guard stage == .relaying, !packet.isCancel, let serverAddress, let seenAs else { return nil }
        return ServerConnection(server: serverAddress, client: seenAs)
    }

    func beginCancelHold(under epoch: UInt64) {
        cancelHold = cancelHold ?? PostCancelReplyHold(epoch: epoch)
        cancelHold?.underWay += 1
    }

    /// Records that a cancel request for this session was sent to the server.
    ///
    /// - Parameter isCertain: true if the server has finished with the request, so that no signal can come
    ///   later.
    func cancelDelivered(isCertain: Bool) {
        cancelHold?.underWay -= 1
        cancelHold?.cancelExpiresAt = BootClock.now() + ProxyLimits.cancelHold
        if cancelHold?.lastBatch != nil { cancelHold?.lastBatch = isCertain ? followed?.flow.begun : nil }
        endCancelHoldIfOver()
    }

    func cancelWithdrawn() {
        cancelHold?.underWay -= 1
        // No cancel request reached the server, so the hold may end with the next reply.
        if cancelHold?.underWay == 0, cancelHold?.cancelExpiresAt == .never {
            cancelHold?.cancelExpiresAt = .zero
            noteRequest()
        }
        endCancelHoldIfOver()
    }

    /// Starts to hold back replies, because Postgres has warned that a commit's wait for synchronous standbys
    /// was cancelled. The cancel may have come from `pg_cancel_backend()`, which the proxy does not see.
    func holdAfterCancelledWait() {
        guard cancelHold == nil else { return }
        // Look the epoch up by address, because the server of a session on the read port may have been
        // promoted. If the server is not the known primary, epoch 0 is used. No agent confirms replication
        // for that epoch, so the reply is never released.
        let primary = worker.primaryRoute?.target
        let epoch = primary?.address == target?.address ? primary?.epoch : nil
        cancelHold = PostCancelReplyHold(epoch: epoch ?? 0, cancelExpiresAt: .zero)
    }

    /// Records the time at which the client sent data, if the session is holding back replies after a cancel
    /// request.
    func noteRequest() { cancelHold?.askedAt = BootClock.now() }

    func endCancelHoldIfOver() {
        if heldReply == nil, cancelHold?.isOver(after: followed?.flow) == true { cancelHold = nil }
    }

    var mustHoldReplies: Bool { cancelHold != nil || !holds.isEmpty }

    /// Holds back the reply that was just read, until the commits before it are replicated. After a cancel
    /// request for this session, the session is terminated if that takes too long. If only a proxy-wide
    /// `ReplyHold` applies, the reply waits at most until that hold ends.
    func holdBack() {
        guard let epoch = cancelHold?.epoch ?? holds.values.max() else { return }
        cancelHold?.readAt = BootClock.now()
        heldReplies += 1
        heldReply = HeldReply(number: heldReplies, epoch: epoch, holds: Set(holds.keys))
        worker.awaitReplication(self)
        if cancelHold != nil { cutUnlessReplicated() }
    }

    func cutUnlessReplicated() {
        setTimer(.after(ProxyLimits.replication)) { session in
            session.worker.notReplicated()
            if let followed = session.followed { return followed.cut(with: .unreplicated) }
            session.worker.counters.cut.add(1, ordering: .relaxed)
            session.end()
        }
    }

    /// Forwards the held reply to the client. The caller has established that this is safe.
    func passOn() {
        guard heldReply != nil else { return }
        setTimer(nil)
        (heldReply, toClient.isHeld) = (nil, false)
        endCancelHoldIfOver()
        if let followed { followed.passOnWithheld() } else { relayClient(.write) }
    }
}

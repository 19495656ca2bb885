internal import Platform
internal import Synchronization

/// The state of a session that holds back its server's replies because a cancel went out for it. Postgres
/// reports a commit as done when its wait for standbys is cancelled.
struct CancelHold: Equatable {
    /// The epoch of the primary that knows whether a reply is replicated.
    let epoch: UInt64
    /// Cancels whose signal may still come.
    var underWay = 0
    /// This is set when a signal has been sent. Where the proxy can't count batches, the hold ends once the
    /// client has sent a request after this time, and a reply after this time is replicated.
    var believedFrom = Instant.never
    /// The last batch that the client had begun when the last signal was sent, by `MessageFlow.answered`.
    /// Postgres discards a pending cancel whenever it reads a message, so no later batch can be affected.
    /// This is nil if some signal may have come later than the proxy knows.
    var lastBatch: Int? = 0
    /// When the currently held reply was read.
    var readAt = Instant.zero
    /// When the client last sent anything. Time alone does not spend a cancel: Postgres keeps it pending
    /// while it sends the rows of `INSERT … RETURNING` to a slow client, and only then commits.
    var askedAt = Instant.zero

    /// - Parameter flow: the session's messages so far; nil if the proxy does not read them.
    func isOver(after flow: MessageFlow?) -> Bool {
        guard underWay == 0 else { return false }
        guard let flow, !flow.isConfused, let lastBatch else { return min(readAt, askedAt) > believedFrom }
        return flow.answered >= lastBatch
    }
}

/// What a session has read from its server and not passed on yet.
struct HeldReply {
    /// Counts the session's held replies, so that a late answer about one does not release the next.
    let number: UInt64
    /// The epoch of the primary that knows whether the reply is replicated.
    let epoch: UInt64
    /// The holds that it waits for.
    var holds: Set<UInt64>
    let readAt = BootClock.now()
}

/// A session's connection to a server, by its two ends.
struct ServerConnection: Hashable, Sendable {
    let server: SocketAddress
    let client: SocketAddress
}

extension Session {
    /// The session's connection to its server. Both ends count, because the kernel gives the same port to
    /// connections that lead to different places.
    var connection: ServerConnection? {
        guard stage == .relaying, !packet.isCancel, let serverAddress, let seenAs else { return nil }
        return ServerConnection(server: serverAddress, client: seenAs)
    }

    func beginCancelHold(under epoch: UInt64) {
        cancelHold = cancelHold ?? CancelHold(epoch: epoch)
        cancelHold?.underWay += 1
    }

    /// - Parameter isCertain: the signal is known to have been sent already, if it is sent at all.
    func cancelDelivered(isCertain: Bool) {
        cancelHold?.underWay -= 1
        cancelHold?.believedFrom = BootClock.now() + Limit.cancelHold
        if cancelHold?.lastBatch != nil { cancelHold?.lastBatch = isCertain ? followed?.flow.begun : nil }
        endCancelHoldIfOver()
    }

    func cancelWithdrawn() {
        cancelHold?.underWay -= 1
        // No cancel was delivered, so the next reply ends the hold.
        if cancelHold?.underWay == 0, cancelHold?.believedFrom == .never {
            cancelHold?.believedFrom = .zero
            noteRequest()
        }
        endCancelHoldIfOver()
    }

    /// Postgres has warned that a commit no longer waits for the standbys. The cancel may have come from
    /// `pg_cancel_backend()`, which the proxy does not see.
    func holdAfterCancelledWait() {
        guard cancelHold == nil else { return }
        // A session on the port for reads may have a server that was promoted since. No agent answers for
        // epoch 0.
        let primary = worker.primaryRoute?.target
        let epoch = primary?.address == target?.address ? primary?.epoch : nil
        cancelHold = CancelHold(epoch: epoch ?? 0, believedFrom: .zero)
    }

    /// Notes that the client has sent something.
    func noteRequest() { cancelHold?.askedAt = BootClock.now() }

    func endCancelHoldIfOver() {
        if heldReply == nil, cancelHold?.isOver(after: followed?.flow) == true { cancelHold = nil }
    }

    var mustHoldReplies: Bool { cancelHold != nil || !holds.isEmpty }

    /// Keeps what was just read until it is replicated. Under a `ReplyHold` alone it waits as long as that
    /// hold lasts.
    func holdBack() {
        guard let epoch = cancelHold?.epoch ?? holds.values.max() else { return }
        cancelHold?.readAt = BootClock.now()
        heldReplies += 1
        heldReply = HeldReply(number: heldReplies, epoch: epoch, holds: Set(holds.keys))
        worker.awaitReplication(self)
        if cancelHold != nil { cutUnlessReplicated() }
    }

    func cutUnlessReplicated() {
        setTimer(.after(Limit.replication)) { session in
            session.worker.notReplicated()
            if let followed = session.followed { return followed.cut(with: .unreplicated) }
            session.worker.counters.cut.add(1, ordering: .relaxed)
            session.end()
        }
    }

    /// Passes the held reply to the client, now that it is safe.
    func passOn() {
        guard heldReply != nil else { return }
        setTimer(nil)
        (heldReply, toClient.isHeld) = (nil, false)
        endCancelHoldIfOver()
        if let followed { followed.passOnWithheld() } else { relayClient(.write) }
    }
}

internal import Platform
internal import Synchronization

/// The state of a session that holds back its server's replies because a cancel went out for it. Postgres
/// reports a commit as done when its wait for standbys is cancelled.
struct CancelHold: Equatable {
    /// The epoch of the primary that knows whether a reply is replicated.
    let epoch: UInt64
    /// Cancels whose signal may still come.
    var underWay = 0
    /// This is set when a signal has been sent. The hold ends with the first reply that is read after this
    /// time, because any commit that the signal reached is over by then.
    var believedFrom = Instant.never
    /// When the currently held reply was read.
    var readAt = Instant.zero

    var isOver: Bool { underWay == 0 && readAt > believedFrom }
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
    /// Whether the server at an address sees this session's connection as coming from `client`.
    ///
    /// Both ends count: the kernel gives the same port to connections that lead to different places.
    func isThat(_ connection: ServerConnection) -> Bool {
        stage == .relaying && !packet.isCancel && serverAddress == connection.server
            && seenAs == connection.client
    }

    func beginCancelHold(under epoch: UInt64) {
        cancelHold = cancelHold ?? CancelHold(epoch: epoch)
        cancelHold?.underWay += 1
    }

    func cancelDelivered() {
        cancelHold?.underWay -= 1
        cancelHold?.believedFrom = BootClock.now() + Limit.cancelHold
    }

    func cancelWithdrawn() {
        cancelHold?.underWay -= 1
        // No cancel was delivered, so the next reply ends the hold.
        if cancelHold?.underWay == 0, cancelHold?.believedFrom == .never { cancelHold?.believedFrom = .zero }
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
            session.worker.counters.cut.add(1, ordering: .relaxed)
            session.end()
        }
    }

    /// Passes the held reply to the client, now that it is safe.
    func passOn() {
        guard heldReply != nil else { return }
        setTimer(nil)
        (heldReply, toClient.isHeld) = (nil, false)
        if cancelHold?.isOver == true { cancelHold = nil }
        if let kept { kept.passOnWithheld() } else { relayClient(.write) }
    }
}

internal import Platform

/// Coordinates cancel requests for all workers. A request goes to the server only after the session to be
/// cancelled has begun to hold back the server's replies.
///
/// Postgres reports a commit as successful when its wait for synchronous standbys is cancelled
/// (protocol: Durability), and a failover could then lose that commit. So the session forwards a reply only
/// after the primary's agent has confirmed that the commits before the reply are replicated.
///
/// `@unchecked Sendable`: the mutable state is accessed only on the proxy's main event loop. Workers post
/// their calls to that loop.
final class CancelHandler: @unchecked Sendable {
    /// A client's cancel request, while the proxy is looking for the session to be cancelled.
    struct PendingCancel: Sendable {
        /// The ID of the session on which the cancel request arrived, and the worker that owns that session.
        let session: UInt64
        let worker: RelayWorker
        let request: CancelRequest
        /// The cancel key: the backend's process ID, followed by its secret.
        let key: [UInt8]
        /// The server connection of the session to be cancelled; nil unless this proxy has found that session
        /// by its cancel key.
        let connection: ServerConnection?
        let primary: ProxyTarget
        let giveUpAt = BootClock.now() + ProxyLimits.cancel
    }

    /// The destination to which a cancel request is forwarded.
    enum CancelDestination: Sendable {
        /// The request goes to Postgres. The value is the server connection of the session to be cancelled.
        case server(ServerConnection)
        /// The request goes to the proxy on the machine with this address, because the session to be
        /// cancelled runs through that proxy.
        case proxy(of: SocketAddress)
        case nowhere
    }

    let loop: EventLoop
    /// The next four properties are thread-safe, so workers use them directly.
    let keys = CancelKeys()
    let unread = UnreadTLSConnectionCounter()
    let certificates = SeenCertificates()
    let slots = ConnectionSlots()
    var workers: [RelayWorker] = []
    weak var control: ControlSocket?
    private var warning = ThrottledWarning()
    private var encryptedWarning = ThrottledWarning()
    private var lastHoldID: UInt64 = 0
    /// The other proxies that did not answer in time when this proxy last asked them to hold back replies.
    var silentPeers: Set<SocketAddress> = []
    /// The number of active holds (`ReplyHold`) that other proxies have requested from this proxy.
    var servedHolds = 0
    private(set) var replicatedAt = Instant.distantPast
    /// Whether the sessions have been taken from the workers, because the proxy is about to re-execute
    /// itself.
    var areSessionsPacked = false {
        didSet { if !areSessionsPacked { for begin in exchange(&waitingForSessions, with: []) { begin() } } }
    }
    /// The closures that start the holds that were postponed while `areSessionsPacked` was true. They run
    /// when the workers have their sessions back.
    var waitingForSessions: [() -> Void] = []

    init(loop: EventLoop) { self.loop = loop }

    // MARK: From workers

    func handle(_ cancel: PendingCancel) {
        loop.post { [self] in
            guard let connection = cancel.connection else { return findClient(cancel) }
            beginCancelHold(connection, cancel, workers[...])
        }
    }

    /// Asks the agent whether commits are stalled waiting for standbys, and passes the answer to the session.
    /// No answer counts as "not stalled", so that logins work without the agents. The lengths of the TLS
    /// records then decide alone whether a packet may be a cancel request.
    func askWhetherStalled(_ epoch: UInt64, for session: UInt64, of worker: RelayWorker) {
        loop.post { [self] in
            control?.ask(ProxyQuestion(epoch: epoch, .stalled)) { answer in
                worker.tell(session, isStalled: answer == .stalled(true))
            }
        }
    }

    /// Informs the session with this server connection that Postgres has signalled its backend. No later
    /// signal can come from that cancel request.
    func delivered(to connection: ServerConnection) {
        loop.post { [self] in
            for worker in workers { worker.cancelDelivered(to: connection) }
        }
    }

    /// Informs the session with this server connection that the cancel request for it will never reach
    /// Postgres.
    func withdrawn(from connection: ServerConnection) {
        loop.post { [self] in
            for worker in workers { worker.cancelWithdrawn(from: connection) }
        }
    }

    func askWhetherReplicated(of epoch: UInt64, for worker: RelayWorker) {
        loop.post { [self] in
            let question = ProxyQuestion(epoch: epoch, .copies)
            guard let control else { return }
            control.ask(question) { [self] answer in
                if answer == .copied { replicatedAt = BootClock.now() }
                if answer == .copied { return worker.replicated(true) }
                loop.after(ProxyLimits.retry) { worker.replicated(false) }
            }
        }
    }

    // MARK: On the main loop

    /// Repeats a question until the agent answers. `answered` gets nil if the agent has not answered by the
    /// deadline.
    func ask(
        _ question: ProxyQuestion, until deadline: Deadline, _ answered: @escaping (ProxyAnswer?) -> Void
    ) {
        control?.ask(question) { [self] answer in
            if answer != nil || deadline.isPast { return answered(answer) }
            loop.after(ProxyLimits.retry) { [self] in ask(question, until: deadline, answered) }
        }
    }

    func nextHoldID() -> UInt64 {
        lastHoldID += 1
        return lastHoldID
    }

    func complainOfEncryptedCancel() {
        encryptedWarning.log(
            "the proxy closed a new TLS connection, because it might be an encrypted query cancel "
                + "request, which cannot be forwarded safely at the moment")
    }

    // MARK: Routing a cancel request that the proxy can read

    private func findClient(_ cancel: PendingCancel) {
        let question = ProxyQuestion(epoch: cancel.primary.epoch, .client(process: cancel.request.process))
        ask(question, until: cancel.giveUpAt) { [self] answer in
            switch answer {
            case .client(let client?):
                beginCancelHold(
                    ServerConnection(server: cancel.primary.address, client: client), cancel, workers[...])
            case .client(nil): cancel.worker.decide(cancel.session, .nowhere)
            default:
                warning.log(
                    "a client's request to cancel a query was dropped: its session could not be identified")
                cancel.worker.decide(cancel.session, .nowhere)
            }
        }
    }

    /// Asks the workers in `left`, one after the other, to start holding back the replies of the session with
    /// this server connection. Then it reports the cancel request's destination to the session that sent it.
    private func beginCancelHold(
        _ connection: ServerConnection, _ cancel: PendingCancel, _ left: ArraySlice<RelayWorker>
    ) {
        guard let worker = left.first else {
            // No worker has the session. The request is forwarded to another proxy at most once, because the
            // proxy at the client address that Postgres sees must have the session itself.
            let isOwn = cancel.request.isPassedOn || cancel.connection != nil
            let verdict = isOwn ? CancelDestination.nowhere : .proxy(of: connection.client)
            return cancel.worker.decide(cancel.session, verdict)
        }
        worker.beginCancelHold(connection, for: cancel) { [self] verdict in
            loop.post { [self] in
                if let verdict { return cancel.worker.decide(cancel.session, verdict) }
                beginCancelHold(connection, cancel, left.dropFirst())
            }
        }
    }
}

extension RelayWorker {
    /// Asks the agent a question, with retries for up to `time`, and calls `answered` on this worker's
    /// thread. `answered` gets nil if no answer came in time.
    func ask(
        _ question: ProxyQuestion, within time: Duration = ProxyLimits.cancel,
        _ answered: @escaping (ProxyAnswer?) -> Void
    ) {
        let callback = AnswerCallback(answered: answered)
        cancelHandler.loop.post { [self] in
            cancelHandler.ask(question, until: .after(time)) { [self] answer in
                loop.post { callback.answered(answer) }
            }
        }
    }

    /// Carries a closure through the main event loop. `@unchecked Sendable` is safe because the closure is
    /// created and called only on the worker's thread.
    private struct AnswerCallback: @unchecked Sendable {
        let answered: (ProxyAnswer?) -> Void
    }
}

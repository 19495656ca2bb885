internal import Platform

/// Passes a cancel to the server only after the session that it means has begun to hold back the server's
/// replies.
///
/// Postgres reports a commit as done when its wait for standbys is cancelled (protocol: Durability). So from
/// before the cancel on, the session passes on only what the primary's agent knows to be replicated.
///
/// `@unchecked Sendable`: all state is touched on the main loop only; workers come in through `post`.
final class CancelHandler: @unchecked Sendable {
    struct Cancel: Sendable {
        /// The session that brought the cancel, and its worker.
        let session: UInt64
        let worker: Worker
        let request: CancelRequest
        /// The process and the secret.
        let key: [UInt8]
        /// The connection of the session that the cancel means, if this proxy has found it by the key.
        let connection: ServerConnection?
        let primary: ProxyTarget
        let giveUpAt = BootClock.now() + Limit.cancel
    }

    /// Where a cancel goes.
    enum Verdict: Sendable {
        /// The cancel goes to the server. It means the session with this connection.
        case server(ServerConnection)
        /// The session that it means runs through the proxy of the machine that has this address.
        case proxy(of: SocketAddress)
        case nowhere
    }

    let loop: EventLoop
    /// Any thread may use these.
    let keys = CancelKeys()
    let unread = UnreadConnections()
    let certificates = SeenCertificates()
    let slots = ConnectionSlots()
    var workers: [Worker] = []
    weak var control: ControlSocket?
    private var warning = ThrottledWarning()
    private var encryptedWarning = ThrottledWarning()
    private var lastHoldID: UInt64 = 0
    /// Proxies that did not answer the last request for a hold in time.
    var silentPeers: Set<SocketAddress> = []
    /// Holds that other proxies have asked for and not ended yet.
    var servedHolds = 0
    private(set) var replicatedAt = Instant.distantPast
    /// This is true while the workers have given up their sessions for a re-exec.
    var areSessionsPacked = false {
        didSet { if !areSessionsPacked { for begin in exchange(&waitingForSessions, with: []) { begin() } } }
    }
    /// The holds that begin when the workers have their sessions again.
    var waitingForSessions: [() -> Void] = []

    init(loop: EventLoop) { self.loop = loop }

    // MARK: From workers

    func take(_ cancel: Cancel) {
        loop.post { [self] in
            guard let connection = cancel.connection else { return findClient(cancel) }
            beginCancelHold(connection, cancel, workers[...])
        }
    }

    /// Without an answer the lengths of the records decide alone, so that logins do not depend on the agents.
    func askWhetherStalled(_ epoch: UInt64, for session: UInt64, of worker: Worker) {
        loop.post { [self] in
            control?.ask(ProxyQuestion(epoch: epoch, .stalled)) { answer in
                worker.tell(session, isStalled: answer == .stalled(true))
            }
        }
    }

    /// The server has sent the signal, so the session with this connection is affected now or never.
    func delivered(to connection: ServerConnection) {
        loop.post { [self] in
            for worker in workers { worker.cancelDelivered(to: connection) }
        }
    }

    /// The cancel will never reach the server.
    func withdrawn(from connection: ServerConnection) {
        loop.post { [self] in
            for worker in workers { worker.cancelWithdrawn(from: connection) }
        }
    }

    func askWhetherReplicated(of epoch: UInt64, for worker: Worker) {
        loop.post { [self] in
            let question = ProxyQuestion(epoch: epoch, .copies)
            guard let control else { return }
            control.ask(question) { [self] answer in
                if answer == .copied { replicatedAt = BootClock.now() }
                if answer == .copied { return worker.replicated(true) }
                loop.after(Limit.retry) { worker.replicated(false) }
            }
        }
    }

    // MARK: On the main loop

    /// Asks until the agent answers; `answered` gets nil when it has not by the deadline.
    func ask(
        _ question: ProxyQuestion, until deadline: Deadline, _ answered: @escaping (ProxyAnswer?) -> Void
    ) {
        control?.ask(question) { [self] answer in
            if answer != nil || deadline.isPast { return answered(answer) }
            loop.after(Limit.retry) { [self] in ask(question, until: deadline, answered) }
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

    // MARK: The way of a cancel in the clear

    private func findClient(_ cancel: Cancel) {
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

    /// Asks one worker after the other for the session that has this connection.
    private func beginCancelHold(_ connection: ServerConnection, _ cancel: Cancel, _ left: ArraySlice<Worker>)
    {
        guard let worker = left.first else {
            // A cancel is passed on only once, because the machine that the server sees must have the session
            // itself.
            let isOwn = cancel.request.isPassedOn || cancel.connection != nil
            let verdict = isOwn ? Verdict.nowhere : .proxy(of: connection.client)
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

extension Worker {
    /// Asks the agent for a bounded time, and calls `answered` on this worker's thread. The answer is nil
    /// when none came.
    func ask(
        _ question: ProxyQuestion, within time: Duration = Limit.cancel,
        _ answered: @escaping (ProxyAnswer?) -> Void
    ) {
        let callback = Callback(answered: answered)
        cancelHandler.loop.post { [self] in
            cancelHandler.ask(question, until: .after(time)) { [self] answer in
                loop.post { callback.answered(answer) }
            }
        }
    }

    /// `@unchecked Sendable`: it is made on the worker's thread, and called there.
    private struct Callback: @unchecked Sendable {
        let answered: (ProxyAnswer?) -> Void
    }
}

internal import Glibc
internal import Platform

/// Carries out the commands that arrive on the proxy's control socket.
protocol ControlSocketDelegate: AnyObject {
    /// Applies a new directive, which says where to route the clients of the write port or the read port.
    func handle(_ directive: ProxyDirective, for purpose: ProxyPurpose)
    func handle(_ settings: ProxyForwardingSettings?)
    /// Reports that an agent has taken control of the proxy (true), or that the controlling agent has
    /// disconnected (false).
    func handle(hasAgent: Bool)
    func state(of directive: ProxyDirective) -> ProxyState
    func listClients(_ done: @escaping ([ProxiedClient]) -> Void)
    func handle(_ order: ProxySessionCommand, _ done: @escaping (SessionTally) -> Void)
}

/// The Unix socket on which the agent sends *directives*, which tell the proxy where to route clients. Each
/// packet is one line of text. Only root and the proxy's own user may connect.
///
/// Only the most recently started agent may send directives. Any other peer may only ask for the proxy's
/// state and its list of clients, and send a `ProxySessionCommand` for the sessions with the current primary.
final class ControlSocket {
    private let listener: Int32
    private let path: String
    private let loop: EventLoop
    private unowned let delegate: any ControlSocketDelegate
    private var book = DirectiveTracker()
    private var hopSettings: ProxyForwardingSettings?
    private var connections: Set<Int32> = []
    /// For each control connection, the snapshot of the client list that the connection is reading page by
    /// page.
    private var listings: [Int32: [ProxiedClient]] = [:]
    /// For each control connection, the number of its latest `ProxySessionCommand`. Only that order is
    /// answered.
    private var orders: [Int32: UInt64] = [:]
    /// The connection of the agent that controls the proxy; nil if no agent is connected.
    private var agent: Int32?
    private var questions: [UInt64: (ProxyAnswer?) -> Void] = [:]
    /// The last ID that was given to a question or an order. It starts from the clock, so that after the
    /// proxy has re-executed itself, a late answer to the previous program matches no new question.
    private var lastQuestion = UInt64(BootClock.now().nanoseconds)

    /// Starts to listen on the socket at `path`.
    ///
    /// - Parameter upgradeState: the descriptors and directives that were inherited if the proxy has just
    ///   re-executed itself; otherwise nil.
    init(
        path: String, loop: EventLoop, delegate: any ControlSocketDelegate,
        upgradeState: UpgradeState.Control? = nil
    ) throws(SystemError) {
        self.path = path
        self.loop = loop
        self.delegate = delegate
        let listener: Int32
        if let upgradeState {
            listener = upgradeState.listener
        } else {
            listener = try Sockets.listen(on: .unix(path), kind: .packets)
        }
        self.listener = listener
        try closingOnFailure(listener) { () throws(SystemError) in
            try loop.watch(listener, .read) { [unowned self] _ in accept() }
            if let upgradeState { (book, hopSettings) = (upgradeState.book, upgradeState.hopSettings) }
            if let agent = upgradeState?.agent {
                try admit(agent)
                self.agent = agent
                delegate.handle(hasAgent: true)
            }
        }
    }

    var upgradeState: UpgradeState.Control {
        UpgradeState.Control(listener: listener, agent: agent, book: book, hopSettings: hopSettings)
    }

    func stop() {
        loop.unwatch(listener)
        close(listener)
        unlink(path)
        if let agent { send(.stopping, to: agent) }
        for connection in connections { drop(connection) }
    }

    /// Sends a question to the controlling agent. `answered` gets nil if no agent is connected, too many
    /// questions are pending, or the agent does not answer in time.
    func ask(_ question: ProxyQuestion, _ answered: @escaping (ProxyAnswer?) -> Void) {
        guard let agent, questions.count < ProxyLimits.questions else { return answered(nil) }
        lastQuestion += 1
        let id = lastQuestion
        questions[id] = answered
        loop.after(ProxyLimits.answer) { [weak self] in self?.questions.removeValue(forKey: id)?(nil)
        }
        send(.ask(id: id, question), to: agent)
    }

    private func accept() {
        do {
            guard let (fd, _) = try Sockets.accept(listener) else { return }
            try admit(fd)
        } catch {
            Log.warning("a connection to the control socket failed", [("error", "\(error)")])
        }
    }

    private func admit(_ fd: Int32) throws(SystemError) {
        try closingOnFailure(fd) { () throws(SystemError) in
            let peer = try Sockets.peerCredentials(fd)
            if peer.uid != 0, peer.uid != getuid() {
                Log.warning(
                    "a connection to the proxy's control socket was refused: it came from another "
                        + "system user",
                    [("uid", "\(peer.uid)"), ("pid", "\(peer.pid)")])
                send(
                    .refused("only root and the user that runs the proxy may use the control socket"), to: fd)
                close(fd)
                return
            }
            if connections.count >= ProxyLimits.controlConnections {
                let why: String =
                    "its control socket already has \(ProxyLimits.controlConnections) "
                    + "connections, which is the "
                    + "limit (database clients do not count). Check which processes hold them"
                send(.refused(why), to: fd)
                close(fd)
                return
            }
            try loop.watch(fd, .read) { [unowned self] _ in receive(from: fd) }
            connections.insert(fd)
        }
    }

    private func drop(_ fd: Int32) {
        loop.unwatch(fd)
        close(fd)
        connections.remove(fd)
        (listings[fd], orders[fd]) = (nil, nil)
        guard agent == fd else { return }
        agent = nil
        delegate.handle(hasAgent: false)
    }

    private func receive(from fd: Int32) {
        var room = [UInt8](repeating: 0, count: ProxyControlMessage.limit + 1)
        // Wipe the buffer afterwards, because the packet may contain the StoredKey of a role's SCRAM
        // verifier.
        defer { room.wipe() }
        switch room.withUnsafeMutableBytes({ try? Sockets.read(fd, into: $0) }) {
        case .bytes(let count): handle(packet: room[..<count], from: fd)
        case .wouldBlock: break
        case .closed, nil: drop(fd)
        }
    }

    private func handle(packet: ArraySlice<UInt8>, from fd: Int32) {
        if let admission = ProxyControlMessage(admission: packet) { return handle(admission, from: fd) }
        let text = String(decoding: packet, as: UTF8.self)
        guard packet.count <= ProxyControlMessage.limit, let message = ProxyControlMessage(text) else {
            return send(.refused("not understood: \(ProxyControlMessage.shortened(text))"), to: fd)
        }
        handle(message, from: fd)
    }

    private func handle(_ message: ProxyControlMessage, from fd: Int32) {
        switch message {
        case .askState: send(.state(delegate.state(of: book.directive)), to: fd)
        case .hello(let session, let cluster): welcome(fd, session, cluster)
        case .directive(let directive) where fd == agent: handle(directive, from: fd)
        case .readDirective(let directive) where fd == agent: delegate.handle(directive, for: .reads)
        case .hop(let settings) where fd == agent: handle(settings)
        case .askClients(let start): sendClients(from: start, to: fd)
        case .order(let order): handle(order, from: fd)
        case .directive, .readDirective, .hop:
            send(
                .refused(
                    "another agent controls the proxy, or this agent has not registered with the proxy yet"),
                to: fd)
        case .answer(let id, let answer) where fd == agent: questions.removeValue(forKey: id)?(answer)
        case .welcome, .stopping, .refused, .ignored, .state, .clients, .tally, .ask, .answer:
            send(
                .refused("internal error: the proxy received a reply to a request that it did not send"),
                to: fd)
        }
    }

    private func handle(_ order: ProxySessionCommand, from fd: Int32) {
        lastQuestion += 1
        let number = lastQuestion
        orders[fd] = number
        delegate.handle(order) { [weak self] tally in
            if self?.orders[fd] == number { self?.send(.tally(tally), to: fd) }
        }
    }

    /// Sends one page of the list of clients. The request for the first page takes a snapshot of the list,
    /// and all later pages come from that snapshot.
    private func sendClients(from start: Int, to fd: Int32) {
        guard start == 0 else {
            return send(.clients(ProxiedClient.page(of: listings[fd] ?? [], from: start)), to: fd)
        }
        listings[fd] = []
        delegate.listClients { [weak self] all in
            guard let self, listings[fd] != nil else { return }
            listings[fd] = all
            send(.clients(ProxiedClient.page(of: all, from: 0)), to: fd)
        }
    }

    private func welcome(_ fd: Int32, _ session: UInt64, _ cluster: String) {
        let before = book.directive
        guard book.welcome(session: session, cluster: cluster) else {
            return send(.refused("a newer agent has taken control of the proxy"), to: fd)
        }
        if let agent, agent != fd { drop(agent) }
        agent = fd
        delegate.handle(hasAgent: true)
        if book.directive != before { delegate.handle(book.directive, for: .writes) }
        send(.welcome, to: fd)
        Log.notice(
            "the agent (matriarchd) has connected, and now tells the proxy where to route clients",
            [("session", "\(session)"), ("cluster", cluster)])
    }

    private func handle(_ directive: ProxyDirective, from fd: Int32) {
        let before = book.directive
        switch book.handle(directive) {
        case .stale(let highest):
            Log.info(
                "ignored an outdated route from the agent: it names the primary of election term "
                    + "\(directive.target?.epoch ?? 0), and the proxy already knows the primary of term "
                    + "\(highest)",
                [("epoch", "\(directive.target?.epoch ?? 0)"), ("seen", "\(highest)")])
            send(
                .ignored(
                    "the route is outdated: the proxy already knows of a newer primary, elected in term "
                        + "\(highest)"),
                to: fd)
        case .accepted:
            if before.target != directive.target { Self.log(directive) }
            delegate.handle(directive, for: .writes)
            if case .route(let route) = directive, !route.keepsAddresses { handle(nil) }
        }
    }

    private func handle(_ settings: ProxyForwardingSettings?) {
        if settings != hopSettings { delegate.handle(settings) }
        hopSettings = settings
    }

    private static func log(_ directive: ProxyDirective) {
        switch directive {
        case .route(let route):
            let fields = [("epoch", "\(route.target.epoch)"), ("primary", "\(route.target.address)")]
            Log.notice("routing clients to the primary", fields)
        case .hold(let reason): Log.notice("new clients must wait for a primary", [("reason", reason)])
        }
    }

    /// Sends a message without blocking. The message is dropped if the socket's buffer is full, because the
    /// peer is then not reading.
    private func send(_ message: ProxyControlMessage, to fd: Int32) {
        _ = try? Sockets.write(fd, message.text.utf8)
    }
}

internal import Glibc
public import Platform

/// The agent's connection to the proxy's control socket. It sends the proxy *directives*, which say where to
/// route clients, and it reconnects whenever the connection is lost.
///
/// No method blocks. Only the newest directive for each port is kept. It is sent again after every
/// reconnection, because a restarted proxy has no directives. All methods must be called on the event loop's
/// thread.
public final class ProxyControlClient {
    private static let reconnectAfter = Duration.milliseconds(200)
    /// The maximum number of requests for the proxy's state that may be unanswered at a time.
    private static let questionLimit = 16
    /// The maximum number of answers to the proxy that may be queued while the socket's buffer is full.
    private static let answerLimit = 1000

    /// A change in the state of the connection, which the agent shows in its events and its status.
    public enum ConnectionReport: Equatable, Sendable {
        case connected
        case lost(String)
        /// The proxy was asked to exit, so the loss of the connection that follows is no crash.
        case stopping
        /// The proxy rejected a message, for example because a newer agent controls it.
        case refused(String)
        /// The proxy ignored a route, because it already knows of a primary with a higher epoch (election
        /// term).
        case ignored(String)
    }

    private let loop: EventLoop
    private let path: String
    private let greeting: ProxyControlMessage
    private let report: (ConnectionReport) -> Void
    private let question: (ProxyQuestion, _ answer: @escaping (ProxyAnswer) -> Void) -> Void
    private var socket: Int32?
    private var connections = 0
    private var timer: TimerID?
    private var directives: [ProxyPurpose: ProxyDirective] = [:]
    /// The settings for forwarding clients between proxies; nil if they are not needed. They are sent before
    /// each directive.
    public var hopSettings: ProxyForwardingSettings? {
        didSet {
            guard hopSettings != oldValue else { return }
            mustSendSettings = true
            flush()
        }
    }
    /// The following properties track what has not been sent yet. The order of sending is: the hello message,
    /// `hopSettings`, the newest directives, answers, and requests for the proxy's state.
    private var mustGreet = false
    private var mustSendSettings = false
    private var unsentDirectives: Set<ProxyPurpose> = []
    private var answers: [ProxyControlMessage] = []
    private var questions: [(ProxyState?) -> Void] = []
    private var unsentQuestions = 0
    private var lastReport: ConnectionReport?
    private var isStopped = false

    /// Creates the client and starts to connect.
    ///
    /// - Parameters:
    ///   - session: a number that increases with every start of the agent, such as the boot clock at the
    ///     start. The proxy obeys the agent with the highest number.
    ///   - cluster: the cluster's name, without spaces. The proxy compares epochs only within one cluster.
    ///   - question: called on the event loop with each question from the proxy. It may call `answer` later,
    ///     on the event loop, or never.
    ///   - report: called on the event loop when the state of the connection changes.
    public init(
        loop: EventLoop, runtimeDirectory: String, session: UInt64, cluster: String,
        question: @escaping (ProxyQuestion, _ answer: @escaping (ProxyAnswer) -> Void) -> Void = { _, _ in },
        report: @escaping (ConnectionReport) -> Void = { _ in }
    ) {
        self.loop = loop
        path = ProxyServer.socketPath(runtimeDirectory)
        greeting = .hello(session: session, cluster: cluster)
        self.question = question
        self.report = report
        connect()
    }

    /// Sends a directive to the proxy. A route expires, so the caller must send it again with each heartbeat.
    public func send(_ directive: ProxyDirective, for purpose: ProxyPurpose = .writes) {
        directives[purpose] = directive
        unsentDirectives.insert(purpose)
        mustSendSettings = true
        flush()
    }

    /// Requests the proxy's state. `answer` is called on the event loop, and gets nil if the proxy is not
    /// connected, the connection is lost, or too many requests are pending.
    public func askState(_ answer: @escaping (ProxyState?) -> Void) {
        guard socket != nil, questions.count < Self.questionLimit else { return answer(nil) }
        questions.append(answer)
        unsentQuestions += 1
        flush()
    }

    /// The process ID of the proxy, from the socket's peer credentials; nil if there is no connection.
    public var proxyProcess: Int32? { socket.flatMap { try? Sockets.peerCredentials($0).pid } }

    /// Whether the proxy has accepted this agent's hello message, and so obeys its directives.
    public private(set) var isConnected = false

    /// Closes the connection and stops reconnecting. The proxy keeps using its last route until that route
    /// expires.
    public func stop() {
        isStopped = true
        if let timer { loop.cancel(timer) }
        timer = nil
        close()
    }

    // MARK: Connection

    private func connect() {
        do throws(SystemError) {
            let fd = try Sockets.connect(to: .unix(path), kind: .packets)
            socket = fd
            connections += 1
            try loop.watch(fd, [.read, .write]) { [unowned self] ready in self.ready(ready) }
        } catch {
            return lost("\(error)")
        }
        (mustGreet, mustSendSettings) = (true, true)
        unsentDirectives = Set(directives.keys)
    }

    private func lost(_ why: String) {
        close()
        tell(.lost(why))
        guard !isStopped, timer == nil else { return }
        timer = loop.after(Self.reconnectAfter) { [unowned self] in
            timer = nil
            connect()
        }
    }

    private func close() {
        if let socket {
            loop.unwatch(socket)
            Glibc.close(socket)
        }
        socket = nil
        isConnected = false
        answers = []
        let unanswered = questions
        questions = []
        unsentQuestions = 0
        for answer in unanswered { answer(nil) }
    }

    /// Passes a report to the `report` callback, unless it equals the previous report. `isConnected` always
    /// shows the current state.
    private func tell(_ new: ConnectionReport) {
        if new == lastReport { return }
        lastReport = new
        report(new)
    }

    // MARK: Talking

    private func ready(_ ready: IOReadiness) {
        if ready.contains(.read) { receive() }
        if ready.contains(.write) { flush() }
    }

    private func receive() {
        guard let socket else { return }
        guard let packet = Sockets.take(from: socket, atMost: ProxyControlMessage.limit) else {
            return lost(
                "the proxy closed its control connection, possibly to restart. The agent keeps "
                    + "trying to reconnect")
        }
        if !packet.isEmpty { handle(ProxyControlMessage(String(decoding: packet, as: UTF8.self))) }
    }

    private func handle(_ message: ProxyControlMessage?) {
        switch message {
        case .welcome:
            isConnected = true
            tell(.connected)
        case .stopping: tell(.stopping)
        // Drop the text from the colon on. There the proxy quotes a message that it did not understand, which
        // may contain the secret keys of `hopSettings`.
        case .refused(let why): tell(.refused(String(why.prefix { $0 != ":" })))
        case .ignored(let why): tell(.ignored(why))
        case .state(let state):
            if !questions.isEmpty { questions.removeFirst()(state) }
        case .ask(let id, let question):
            let asked = connections
            self.question(question) { [weak self] answer in
                // Drop the answer if the agent has reconnected meanwhile. A restarted proxy may use the same
                // ID for another question.
                if self?.connections == asked { self?.answer(id, answer) }
            }
        case .hello, .directive, .readDirective, .hop, .askClients, .clients, .order, .tally, .askState,
            .answer, nil:
            lost("the proxy sent a message that this agent does not understand")
        }
    }

    private func answer(_ id: UInt64, _ answer: ProxyAnswer) {
        guard socket != nil, answers.count < Self.answerLimit else { return }
        answers.append(.answer(id: id, answer))
        flush()
    }

    /// Sends queued messages until the socket would block. The event loop watches the socket for writability
    /// only while messages remain.
    private func flush() {
        while let socket, let next = nextMessage {
            switch try? Sockets.write(socket, next.text.utf8) {
            case .bytes: sent(next)
            case .wouldBlock: return loop.change(socket, [.read, .write])
            case .closed, nil: return lost("the agent can't write to the proxy's control socket")
            }
        }
        if let socket { loop.change(socket, .read) }
    }

    private var nextMessage: ProxyControlMessage? {
        if mustGreet { return greeting }
        if mustSendSettings, let hopSettings { return .hop(hopSettings) }
        if unsentDirectives.contains(.writes), let directive = directives[.writes] {
            return .directive(directive)
        }
        if unsentDirectives.contains(.reads), let directive = directives[.reads] {
            return .readDirective(directive)
        }
        if let answer = answers.first { return answer }
        return unsentQuestions > 0 ? .askState : nil
    }

    private func sent(_ message: ProxyControlMessage) {
        switch message {
        case .hello: mustGreet = false
        case .hop: mustSendSettings = false
        case .directive: unsentDirectives.remove(.writes)
        case .readDirective: unsentDirectives.remove(.reads)
        case .answer: answers.removeFirst()
        default: unsentQuestions -= 1
        }
    }
}

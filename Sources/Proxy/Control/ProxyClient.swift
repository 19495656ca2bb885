internal import Glibc
public import Platform

/// The agent's side of the proxy's control socket. It keeps the proxy informed, whichever of the two is
/// restarted.
///
/// No method waits. Only the newest directive is kept; it is sent again after every reconnection, since a
/// restarted proxy knows nothing. All methods MUST be called on the loop's thread.
public final class ProxyClient {
    private static let reconnectAfter = Duration.milliseconds(200)
    /// Questions for the state that may wait for their answer.
    private static let questionLimit = 16
    /// Answers that may wait for room.
    private static let answerLimit = 1000

    /// What became of the connection, for events and status.
    public enum Report: Equatable, Sendable {
        case connected
        case lost(String)
        /// The proxy does not follow, as when it hears a newer agent.
        case refused(String)
        /// The proxy has seen a higher epoch.
        case ignored(String)
    }

    private let loop: EventLoop
    private let path: String
    private let greeting: Message
    private let report: (Report) -> Void
    private let question: (ProxyQuestion, _ answer: @escaping (ProxyAnswer) -> Void) -> Void
    private var socket: Int32?
    private var connections = 0
    private var timer: TimerID?
    private var directives: [ProxyPurpose: ProxyDirective] = [:]
    /// These go out before each directive, since a proxy that has replaced one of release 0.2 lacks them.
    public var hopSettings: HopSettings? {
        didSet {
            guard hopSettings != oldValue else { return }
            mustSendSettings = true
            flush()
        }
    }
    /// What is to be sent: the greeting, the settings, the newest directives, then answers, then questions.
    private var mustGreet = false
    private var mustSendSettings = false
    private var unsentDirectives: Set<ProxyPurpose> = []
    private var answers: [Message] = []
    private var questions: [(ProxyState?) -> Void] = []
    private var unsentQuestions = 0
    private var lastReport: Report?
    private var isStopped = false

    /// - Parameters:
    ///   - session: grows with every start of the agent (the boot clock at the start will do); a proxy obeys
    ///     the highest it has heard.
    ///   - cluster: whose epochs these are; without spaces.
    ///   - question: called on the loop with what the proxy wants to know; `answer` may be called later, on
    ///     the loop, or never.
    ///   - report: called on the loop when the state of the connection changes.
    public init(
        loop: EventLoop, runtimeDirectory: String, session: UInt64, cluster: String,
        question: @escaping (ProxyQuestion, _ answer: @escaping (ProxyAnswer) -> Void) -> Void = { _, _ in },
        report: @escaping (Report) -> Void = { _ in }
    ) {
        self.loop = loop
        path = ProxyServer.socketPath(runtimeDirectory)
        greeting = .hello(session: session, cluster: cluster)
        self.question = question
        self.report = report
        connect()
    }

    /// Sends a directive. Routes expire, so the caller sends them again with each heartbeat.
    public func send(_ directive: ProxyDirective, for purpose: ProxyPurpose = .writes) {
        directives[purpose] = directive
        unsentDirectives.insert(purpose)
        mustSendSettings = true
        flush()
    }

    /// Asks how the proxy is; `answer` is called on the loop, with nil when nobody answers.
    public func askState(_ answer: @escaping (ProxyState?) -> Void) {
        guard socket != nil, questions.count < Self.questionLimit else { return answer(nil) }
        questions.append(answer)
        unsentQuestions += 1
        flush()
    }

    /// The proxy's process, as the kernel knows it; nil when there is no connection.
    public var proxyProcess: Int32? { socket.flatMap { try? Sockets.peerCredentials($0).pid } }

    /// The proxy has accepted this agent's hello, and follows its directives.
    public private(set) var isConnected = false

    /// Closes the connection. The proxy follows the last directive until its route is too old.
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

    /// A repeated report is suppressed. `isConnected` shows the current state.
    private func tell(_ new: Report) {
        if new == lastReport { return }
        lastReport = new
        report(new)
    }

    // MARK: Talking

    private func ready(_ ready: Readiness) {
        if ready.contains(.read) { receive() }
        if ready.contains(.write) { flush() }
    }

    private func receive() {
        guard let socket else { return }
        guard let packet = Sockets.take(from: socket, atMost: Message.limit) else {
            return lost(
                "the proxy closed its control connection, possibly to restart. The agent keeps "
                    + "trying to reconnect")
        }
        if !packet.isEmpty { take(Message(String(decoding: packet, as: UTF8.self))) }
    }

    private func take(_ message: Message?) {
        switch message {
        case .welcome:
            isConnected = true
            tell(.connected)
        // After a colon a proxy repeats what it does not understand, and the settings hold keys.
        case .refused(let why): tell(.refused(String(why.prefix { $0 != ":" })))
        case .ignored(let why): tell(.ignored(why))
        case .state(let state):
            if !questions.isEmpty { questions.removeFirst()(state) }
        case .ask(let id, let question):
            let asked = connections
            self.question(question) { [weak self] answer in
                // A restarted proxy may ask under the same number, and must not get an old answer.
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

    /// Sends what there is room for, and waits for room only when some is left.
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

    private var nextMessage: Message? {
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

    private func sent(_ message: Message) {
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

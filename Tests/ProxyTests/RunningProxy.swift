import Platform
import TestSupport

@testable import Proxy

/// A proxy on a loop of its own, ordered about by the test.
final class RunningProxy {
    let directory: TemporaryDirectory
    let port: UInt16
    let readPort: UInt16
    private let loop: EventLoop
    private let server: ProxyServer
    private let thread: Thread
    private let orders: Wire
    /// Heard while another one was being answered.
    private var ahead: (id: UInt64, ProxyQuestion)?
    /// What the proxy said while the test waited for an order to take effect.
    private var unheard: [String] = []

    init(
        holdSeconds: Double = 20, holdLimit: Int = 1000, host: String = "127.0.0.1", port wanted: UInt16 = 0,
        pooler: UInt16? = nil, introducesClients: Bool = false, hasReadPort: Bool = true,
        workers: Int? = nil
    ) throws {
        directory = try TemporaryDirectory("proxy")
        loop = try EventLoop()
        var options = ProxyOptions(runtimeDirectory: directory.path)
        options.listenAddress = host
        options.ports = [.writes: wanted, .reads: 0]
        if !hasReadPort { options.ports[.reads] = nil }
        options.holdTime = .seconds(holdSeconds)
        options.holdLimit = holdLimit
        if let workers { options.threads = workers }
        options.socketDirectory = directory.path
        options.poolerPort = pooler
        options.introducesClients = introducesClients
        server = try ProxyServer(options: options, loop: loop)
        port = server.port(for: .writes) ?? 0
        readPort = server.port(for: .reads) ?? 0
        let loop = loop
        thread = try Thread.start(name: "proxy") { loop.run() }
        orders = try Wire.connect(path: ProxyServer.socketPath(directory.path))
        try say("hello 1 main")
        _ = try orders.receiveText()
    }

    deinit {
        loop.stop()
        thread.join()
        server.stop()
        loop.discardPendingWork()
    }

    func connect() throws -> Wire { try Wire.connect(port: port) }
    func connectLocally() throws -> Wire { try Wire.connect(path: socket, kind: .stream) }
    var socket: String { directory.file(".s.PGSQL.\(port)") }
    func connectToRead() throws -> Wire { try Wire.connect(port: readPort) }

    func say(_ text: String) throws { try orders.send(Array(text.utf8)) }
    func loseAgent() { orders.close() }
    func hear() throws -> String { try unheard.isEmpty ? orders.receiveText() : unheard.removeFirst() }

    private func isQuiet(milliseconds: Int32) -> Bool {
        unheard.isEmpty && orders.isQuiet(milliseconds: milliseconds)
    }

    /// Returns once the proxy has taken the order. Until then a new client could overtake it.
    func directive(_ directive: String) throws {
        try say(directive)
        try say(ProxyControlMessage.askState.text)
        while true {
            let text = try orders.receiveText()
            if case .state = ProxyControlMessage(text) { return }
            unheard.append(text)
        }
    }

    /// What the proxy asks next; the same again when it was not answered for a second.
    func question() throws -> (id: UInt64, ProxyQuestion) {
        if let ahead {
            self.ahead = nil
            return ahead
        }
        let text = try hear()
        guard case .ask(let id, let question) = ProxyControlMessage(text) else {
            throw Wire.Failure(description: "no question: \(text)")
        }
        return (id, question)
    }

    func questionIfAny() throws -> (id: UInt64, ProxyQuestion)? {
        ahead != nil || !isQuiet(milliseconds: 0) ? try question() : nil
    }

    /// Returns when the main loop and all workers have done what was posted to them before.
    func settle() throws {
        let asking = try Wire.connect(path: ProxyServer.socketPath(directory.path))
        for _ in 0..<2 {
            try asking.send(Array(ProxyControlMessage.askClients(from: 0).text.utf8))
            _ = try asking.receiveText()
        }
    }

    /// Opens a session whose TLS passes through, so that the proxy can't read it.
    func openEncryptedSession(to backend: Backend, host: String = "127.0.0.1") throws -> (
        client: Wire, server: Wire
    ) {
        let (client, login) = (
            try Wire.connect(host: host, port: port), TLSRecords.handshake + TLSRecords.data(90)
        )
        try client.send(login)
        let server = try backend.accept()
        while server.isQuiet(milliseconds: 5) {
            if let (id, _) = try questionIfAny() { try answer(id, .stalled(false)) }
        }
        _ = try server.receive(login.count)
        try server.send(TLSRecords.data(400))
        _ = try client.receive(405)
        return (client, server)
    }

    func answer(_ id: UInt64, _ answer: ProxyAnswer) throws {
        try say(ProxyControlMessage.answer(id: id, answer).text)
    }

    /// Answers the next question, which must be about the client of this process.
    func answer(clientOf process: Int32, _ client: SocketAddress?) throws {
        var asked = try question()
        guard asked.1.subject == .client(process: process) else {
            throw Wire.Failure(description: "asked: \(asked.1)")
        }
        // On a busy machine an answer comes late, and the proxy asks again.
        while asked.1.subject == .client(process: process) {
            try answer(asked.id, .client(client))
            if isQuiet(milliseconds: 200) { return }
            asked = try question()
        }
        ahead = asked
    }

    /// What the agent of a primary says whose commits are copied, and whose client `process` is `client`.
    func answerIfAsked(clientOf process: Int32, _ client: SocketAddress) throws {
        guard let (id, question) = try questionIfAny() else { return }
        switch question.subject {
        case .client(let asked): try answer(id, .client(asked == process ? client : nil))
        case .alone: try answer(id, .alone(false))
        case .copies: try answer(id, .copied)
        default: throw Wire.Failure(description: "asked: \(question)")
        }
    }

    /// Orders clients to `backend`.
    func route(_ backend: Backend, epoch: UInt64 = 1, forSeconds: Double = 60, cutAfter: Double = 60) throws {
        try route(address: backend.address, epoch: epoch, forSeconds: forSeconds, cutAfter: cutAfter)
    }

    func route(
        address: SocketAddress, epoch: UInt64 = 1, forSeconds: Double = 60, cutAfter: Double = 60,
        peers: [SocketAddress]? = nil, keepsSessions: Bool = false
    ) throws {
        let target = ProxyTarget(epoch: epoch, address: address)
        let until = Deadline.after(.seconds(forSeconds))
        var route = ProxyRoute(target: target, validUntil: until, cutAfter: .seconds(cutAfter))
        (route.peerProxies, route.keepsSessions) = (peers, keepsSessions)
        try directive(ProxyControlMessage.directive(.route(route)).text)
    }

    func order(_ order: ProxySessionCommand) throws -> SessionTally {
        let asking = try Wire.connect(path: ProxyServer.socketPath(directory.path))
        try asking.send(Array(ProxyControlMessage.order(order).text.utf8))
        guard case .tally(let tally) = ProxyControlMessage(try asking.receiveText()) else {
            throw Wire.Failure(description: "no tally")
        }
        return tally
    }

    func state() throws -> ProxyState {
        let asking = try Wire.connect(path: ProxyServer.socketPath(directory.path))
        try asking.send(Array("state".utf8))
        guard case .state(let state) = ProxyControlMessage(try asking.receiveText()) else {
            throw Wire.Failure(description: "no state")
        }
        return state
    }
}

/// Packets of a Postgres client.
enum Packet {
    static let sslRequest: [UInt8] = [0, 0, 0, 8, 4, 210, 22, 47]
    static let gssRequest: [UInt8] = [0, 0, 0, 8, 4, 210, 22, 48]
    static let cancel: [UInt8] = [0, 0, 0, 16, 4, 210, 22, 46, 0, 0, 0, 7, 0, 0, 0, 9]

    static func startup(_ parameters: [(String, String)] = [("user", "app")]) -> [UInt8] {
        var body: [UInt8] = [0, 3, 0, 0]
        for (name, value) in parameters { body += Array(name.utf8) + [0] + Array(value.utf8) + [0] }
        body.append(0)
        let length = body.count + 4
        return [0, 0, UInt8(length >> 8), UInt8(length & 0xFF)] + body
    }

    /// The fields of an ErrorResponse; empty when it is none.
    static func error(_ bytes: [UInt8]) -> [Character: String] {
        guard bytes.first == UInt8(ascii: "E"), bytes.count > 5 else { return [:] }
        var fields: [Character: String] = [:]
        for field in bytes[5...].split(separator: 0) {
            let text = String(decoding: field, as: UTF8.self)
            if let code = text.first { fields[code] = String(text.dropFirst()) }
        }
        return fields
    }
}

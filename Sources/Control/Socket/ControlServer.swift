internal import Glibc
public import Platform

/// Identifies one request on the agent's control socket for as long as the request is being answered.
public struct ControlRequestID: Hashable, Sendable {
    let number: UInt64
}

/// The identity of a process that has connected to the control socket, as the kernel reports it.
public struct ControlCredentials: Hashable, Sendable {
    public let uid: UInt32
    public let pid: Int32
    /// Whether the client may run every command, which is true for root and the agent's own user. Other users
    /// may run only read-only commands.
    public let mayRunAllCommands: Bool
}

/// Executes the requests that a `ControlServer` receives. The methods are called on the event loop's thread.
public protocol ControlServerDelegate: AnyObject {
    /// Handles a request. The server has already checked that the command exists, that its flags are valid,
    /// and that the client may run it. The delegate MUST eventually call `ControlServer.finish` for the
    /// request, unless the client disconnects first.
    func control(
        _ id: ControlRequestID, asks entry: CommandDefinition, arguments: Arguments, by: ControlCredentials)
    /// Reports that the client of an unfinished request has disconnected. Anything that is sent for this
    /// request afterwards is discarded.
    func controlClientLeft(_ id: ControlRequestID)
}

/// The server for the agent's control socket, to which the `matriarch` program connects. Each connection
/// carries one request. The reply is a stream of text lines and JSON values, followed by one exit code.
///
/// Root and the agent's own user may run every command. Other users may run only the commands that
/// `CommandTable` marks as read-only. All methods MUST be called on the event loop's thread.
public final class ControlServer {
    /// The maximum number of simultaneous connections. Any further client gets an error and is disconnected
    /// immediately.
    public static let clientLimit = 32
    /// The maximum number of reply bytes that are buffered for one client. A client that falls further behind
    /// in reading is disconnected.
    public static let backlogLimit = 8 * 1024 * 1024
    private static let requestTime = Duration.seconds(5)
    private static let flushTimeout = Duration.seconds(5)
    private static let chunkBytes = 64 * 1024

    /// The state of one connection to the control socket.
    private final class Client {
        let fd: Int32
        let credentials: ControlCredentials
        var input: [UInt8] = []
        var output: [UInt8] = []
        /// The number of bytes of `output` that have been written to the socket.
        var sent = 0
        /// Whether the client's request has been passed to the delegate.
        var isAsked = false
        /// Whether the exit code has been appended to `output`. The connection is then closed as soon as all
        /// of `output` has been sent.
        var isFinished = false
        /// Whether the client has shut down its sending side of the connection. The client may still read the
        /// reply.
        var hasClosedInput = false
        var timer: TimerID?

        init(fd: Int32, credentials: ControlCredentials) {
            self.fd = fd
            self.credentials = credentials
        }
    }

    private let loop: EventLoop
    private let path: String
    private let listener: Int32
    private var acceptWarning = ThrottledWarning()
    /// The timer that ends a pause in accepting connections.
    private var resumption: TimerID?
    private let owner: UInt32
    private unowned let delegate: any ControlServerDelegate
    private var clients: [ControlRequestID: Client] = [:]
    private var nextNumber: UInt64 = 1

    /// Returns the path of the control socket in the agent's runtime directory.
    public static func socketPath(_ runtimeDirectory: String) -> String { runtimeDirectory + "/control.sock" }

    /// Starts to listen on `path`, and replaces any stale socket file at that path. The caller must hold the
    /// lock of the runtime directory, so that the socket cannot belong to another running agent.
    ///
    /// - Parameter owner: The ID of the user who, in addition to root, may run every command. Only tests pass
    ///   a value; the default is the user of this process.
    public init(
        path: String, loop: EventLoop, owner: UInt32? = nil, delegate: any ControlServerDelegate
    ) throws(SystemError) {
        self.path = path
        self.loop = loop
        self.owner = owner ?? getuid()
        self.delegate = delegate
        // Every user may connect to the socket. Permissions are checked for each request, using the client's
        // credentials.
        let listener = try Sockets.listen(on: .unix(path), mode: 0o666)
        self.listener = listener
        try closingOnFailure(listener) { () throws(SystemError) in
            try loop.watch(listener, .read) { [unowned self] _ in accept() }
        }
    }

    public func stop() {
        if let resumption { loop.cancel(resumption) }
        loop.unwatch(listener)
        close(listener)
        unlink(path)
        for id in Array(clients.keys) { drop(id) }
    }

    // MARK: Answering

    /// Sends a line of human-readable text to the client of the request `id`.
    public func send(_ id: ControlRequestID, line: String) { put(.line(line), to: id) }

    /// Sends a JSON value to the client of the request `id`. `json` is the value's text, without a newline.
    public func send(_ id: ControlRequestID, data json: [UInt8]) { put(.data(json), to: id) }

    /// Ends the reply to the request `id` by sending the exit code, and then closes the connection.
    ///
    /// - Parameter reason: The error message that the client prints on stderr if `code` is not `done`.
    public func finish(_ id: ControlRequestID, _ code: ExitCode, reason: String? = nil) {
        guard let client = clients[id], !client.isFinished else { return }
        put(.exit(code: code.rawValue, reason: reason), to: id)
        client.isFinished = true
        setTimer(client, Self.flushTimeout) { [unowned self] in drop(id) }
        flush(id)
    }

    private func put(_ answer: ControlAnswer, to id: ControlRequestID) {
        guard let client = clients[id], !client.isFinished else { return }
        client.output += ControlFrame.encode(answer)
        flush(id)
    }

    private func flush(_ id: ControlRequestID) {
        guard let client = clients[id] else { return }
        while client.sent < client.output.count {
            let end = min(client.output.count, client.sent + Self.chunkBytes)
            switch try? Sockets.write(client.fd, client.output[client.sent..<end]) {
            case .bytes(let count): client.sent += count
            case .wouldBlock: return cutOffIfTooFarBehind(id, client)
            case .closed, nil: return leave(id)
            }
        }
        client.output = []
        client.sent = 0
        if client.isFinished { drop(id) } else { wait(client) }
    }

    private func cutOffIfTooFarBehind(_ id: ControlRequestID, _ client: Client) {
        if client.output.count - client.sent <= Self.backlogLimit { return wait(client) }
        Log.warning(
            "disconnecting a matriarch command or other local client, because it is not reading "
                + "the agent's output",
            [("pid", "\(client.credentials.pid)")])
        leave(id)
    }

    private func wait(_ client: Client) {
        var interest: IOInterest = client.hasClosedInput ? [] : .read
        if !client.output.isEmpty { interest.insert(.write) }
        loop.change(client.fd, interest)
    }

    // MARK: Clients

    private func accept() {
        do {
            guard let (fd, _) = try Sockets.accept(listener) else { return }
            try closingOnFailure(fd) { () throws(SystemError) in try admit(fd) }
        } catch {
            acceptWarning.log(
                "a connection from a matriarch command to the agent's socket failed", [("error", "\(error)")])
            // The connection is still pending, so without a pause the event loop would spin.
            guard error.isShortage else { return }
            loop.change(listener, [])
            resumption = loop.after(.milliseconds(100)) { [unowned self] in loop.change(listener, .read) }
        }
    }

    private func admit(_ fd: Int32) throws(SystemError) {
        let peer = try Sockets.peerCredentials(fd)
        let credentials = ControlCredentials(
            uid: peer.uid, pid: peer.pid, mayRunAllCommands: peer.uid == 0 || peer.uid == owner)
        let client = Client(fd: fd, credentials: credentials)
        let id = ControlRequestID(number: nextNumber)
        nextNumber += 1
        try loop.watch(fd, .read) { [unowned self] ready in serve(id, ready) }
        clients[id] = client
        if clients.count > Self.clientLimit {
            return finish(
                id, .tryAgain,
                reason: "too many matriarch commands are connected to the agent: the limit is "
                    + "\(Self.clientLimit) clients")
        }
        setTimer(client, Self.requestTime) { [unowned self] in
            finish(
                id, .usage,
                reason:
                    "the agent did not receive a complete request within \(Self.requestTime.wholeSeconds) s")
        }
    }

    private func serve(_ id: ControlRequestID, _ ready: IOReadiness) {
        guard let client = clients[id] else { return }
        if ready.contains(.hangup), client.hasClosedInput { return leave(id) }
        if ready.contains(.read), !client.hasClosedInput { read(id, client, ready) }
        if ready.contains(.write) { flush(id) }
    }

    private func read(_ id: ControlRequestID, _ client: Client, _ ready: IOReadiness) {
        var chunk = [UInt8](repeating: 0, count: 4096)
        switch chunk.withUnsafeMutableBytes({ try? Sockets.read(client.fd, into: $0) }) {
        case .wouldBlock: return
        case .closed where client.isAsked && !ready.contains(.hangup):
            client.hasClosedInput = true
            wait(client)
        case .closed, nil: leave(id)
        // A connection carries only one request, so any further bytes are discarded and not buffered.
        case .bytes where client.isAsked: return
        // The client has disconnected before its request was read, for example because it timed out while the
        // agent was frozen. The agent must not execute a command that has already reported a timeout to its
        // user.
        case .bytes where ready.contains(.hangup): leave(id)
        case .bytes(let count):
            client.input += chunk[..<count]
            handleInput(id, client)
        }
    }

    private func handleInput(_ id: ControlRequestID, _ client: Client) {
        switch ControlFrame.take(from: &client.input, limit: ControlFrame.requestLimit) {
        case .incomplete: return
        case .tooLong(let length):
            let rule = "at most \(ControlFrame.requestLimit) bytes"
            finish(
                id, .usage,
                reason: "the request is too large: it has \(length) bytes, but \(rule) are allowed")
        case .frame(let frame):
            client.input = []
            guard let request = ControlFrame.request(frame) else {
                return finish(
                    id, .usage,
                    reason: "the agent could not parse the request; check that matriarch and matriarchd have "
                        + "the same version")
            }
            ask(id, client, request)
        }
    }

    private func ask(_ id: ControlRequestID, _ client: Client, _ request: ControlRequest) {
        guard let entry = CommandTable.request(request.command), entry.place != .program else {
            return finish(id, .usage, reason: "\(request.command): the agent has no such command")
        }
        var arguments: Arguments = [:]
        for (name, value) in request.arguments.sorted(by: <) {
            guard let flag = Flag(rawValue: name), entry.takes(flag) else {
                return finish(
                    id, .usage,
                    reason: "--\(name): '\(entry.name)' has no such flag in the running agent. Check that "
                        + "matriarch and the running matriarchd have the same version")
            }
            arguments[flag] = value
        }
        guard entry.isReadOnly || client.credentials.mayRunAllCommands else {
            let uid = client.credentials.uid
            let text =
                "'\(entry.name)' may be run only by root and the agent's user (uid "
                + "\(owner)), not by uid \(uid)"
            Log.warning("a command is refused: \(text)")
            return finish(id, .notPermitted, reason: text)
        }
        client.isAsked = true
        setTimer(client, nil) {}
        delegate.control(id, asks: entry, arguments: arguments, by: client.credentials)
    }

    /// Closes the connection of a client that has disconnected or stopped reading, and notifies the delegate
    /// if the client's request was still unfinished.
    private func leave(_ id: ControlRequestID) {
        let wasOpen = clients[id].map { $0.isAsked && !$0.isFinished } ?? false
        drop(id)
        if wasOpen { delegate.controlClientLeft(id) }
    }

    private func drop(_ id: ControlRequestID) {
        guard let client = clients.removeValue(forKey: id) else { return }
        setTimer(client, nil) {}
        loop.unwatch(client.fd)
        close(client.fd)
    }

    private func setTimer(_ client: Client, _ after: Duration?, _ expired: @escaping () -> Void) {
        if let timer = client.timer { loop.cancel(timer) }
        client.timer = after.map { loop.after($0, expired) }
    }
}

internal import CMicroHTTP
internal import Glibc
internal import Platform

/// The agent's HTTP server for health checks, status and metrics (port 5500 by default). It runs on its own
/// threads, and answers from the latest `AgentStateSnapshot` in memory.
///
/// A client can never block the agent's control thread, because that thread only publishes the reports.
public final class HTTPServer {
    /// The maximum number of connections for each listening address. Further connections wait in the kernel's
    /// listen queue.
    public static let connectionLimit: UInt32 = 256
    /// The maximum number of connections from one client address. It keeps a client that leaks connections
    /// from blocking the health checks of other clients.
    public static let connectionsPerAddress: UInt32 = 64
    /// The maximum number of requests that may wait for an LSN at the same time. It is half of
    /// `connectionsPerAddress`, which leaves connections free for health checks.
    public static let waitingLimit = 32
    /// The number of seconds after which an idle connection is closed.
    public static let idleSeconds: UInt32 = 10
    /// The size of each connection's buffer, in bytes. It must hold the request line, the request headers and
    /// the response headers. A longer request is refused with status 414 or 431.
    public static let connectionBytes = 16 * 1024
    private static let stackBytes = 1 << 20

    /// The reason why the server could not start. The description names the address and port, the cause, and
    /// the remedy.
    public struct StartError: Error, CustomStringConvertible {
        public let description: String
        /// The value of errno. It is EADDRINUSE if another process is using the port.
        public let code: Int32
    }

    /// The state that is passed to libmicrohttpd's C callbacks. It must stay alive as long as the
    /// libmicrohttpd servers run.
    private final class Context: Sendable {
        let report: @Sendable () -> AgentStateSnapshot
        let log: LSNRequestHandler?
        let held = SuspendedHTTPRequests(limit: HTTPServer.waitingLimit)

        init(report: @escaping @Sendable () -> AgentStateSnapshot, log: LSNRequestHandler?) {
            self.report = report
            self.log = log
        }
    }

    private let context: Context
    private var servers: [OpaquePointer] = []
    /// The libmicrohttpd servers that `pause` has stopped from accepting connections. They still serve their
    /// existing connections.
    private var retired: [OpaquePointer] = []
    /// The file descriptors of the listening sockets. Each libmicrohttpd server uses a duplicate of one of
    /// them.
    public private(set) var listeners: [Int32] = []
    /// The port on which the server listens. If the caller asked for port 0, this is the port that the kernel
    /// chose.
    public private(set) var port: UInt16

    /// Opens the listening sockets and starts serving requests.
    ///
    /// - Parameters:
    ///   - listen: The address to listen on: `*` for all IPv4 and IPv6 addresses, or one numeric address.
    ///   - inherited: Listening sockets that were inherited from the previous agent process. Sockets that are
    ///     bound to other addresses are closed.
    ///   - isPaused: If true, clients wait in the kernel's listen queue until `resume` is called.
    ///   - log: Answers requests for LSNs. It is called on the server's threads, and must not block.
    ///   - report: Returns the latest report. It is called on the server's threads, and must not block.
    public init(
        listen: String, port: UInt16, inherited: [Int32] = [], isPaused: Bool = false,
        log: LSNRequestHandler? = nil,
        report: @escaping @Sendable () -> AgentStateSnapshot
    ) throws(StartError) {
        context = Context(report: report, log: log)
        self.port = port
        do throws(StartError) {
            let addresses = SocketAddress.listening(on: listen, port: port)
            guard !addresses.isEmpty else {
                throw StartError(
                    description: "listen_address = \(listen): must be * or a numeric IP address", code: EINVAL
                )
            }
            var kept: [Int32] = []
            for listener in inherited {
                let isWanted = Sockets.localAddress(listener).map(addresses.contains) ?? false
                if isWanted { kept.append(listener) } else { close(listener) }
            }
            listeners = kept
            for address in addresses where !kept.contains(where: { Sockets.localAddress($0) == address }) {
                try bind(address.withPort(self.port))
            }
            if !isPaused { try resume() }
        } catch {
            stop()
            throw error
        }
    }

    deinit { stop() }

    /// Closes all connections and listening sockets. The call returns when the server's threads have exited.
    public func stop() {
        context.held.stop()
        for server in servers + retired { cmicrohttp_stop(server) }
        for listener in listeners { close(listener) }
        (servers, retired, listeners) = ([], [], [])
    }

    /// Stops accepting connections, so that new clients wait in the kernel's listen queue. Clients that are
    /// already connected are still served.
    public func pause() {
        for server in servers { cmicrohttp_quiesce(server) }
        retired += servers
        servers = []
    }

    public func resume() throws(StartError) {
        for listener in listeners.dropFirst(servers.count) {
            let duplicate = fcntl(listener, F_DUPFD_CLOEXEC, 0)
            guard duplicate >= 0, let server = serve(duplicate) else {
                let error = SystemError(call: "MHD_start_daemon", code: errno)
                if duplicate >= 0 { close(duplicate) }
                throw StartError(description: "HTTP on port \(port): \(error)", code: error.code)
            }
            servers.append(server)
        }
    }

    private func bind(_ address: SocketAddress) throws(StartError) {
        let listener: Int32
        do { listener = try Sockets.listen(on: address) } catch { throw Self.explained(error, address) }
        if port == 0, let chosen = Sockets.localAddress(listener)?.port { port = chosen }
        listeners.append(listener)
    }

    private static func explained(_ error: SystemError, _ address: SocketAddress) -> StartError {
        let advice =
            error.code == EADDRINUSE
            ? "stop the process that uses the port (ss -ltnp shows it), or set another http_port"
            : "check listen_address and http_port"
        return StartError(description: "HTTP on \(address): \(error): \(advice)", code: error.code)
    }

    private func serve(_ listener: Int32) -> OpaquePointer? {
        var settings = cmicrohttp_settings()
        settings.listener = listener
        settings.connections = Self.connectionLimit
        settings.connections_per_address = Self.connectionsPerAddress
        settings.idle_seconds = Self.idleSeconds
        settings.connection_bytes = Self.connectionBytes
        settings.stack_bytes = Self.stackBytes
        settings.context = Unmanaged.passUnretained(context).toOpaque()
        // libmicrohttpd's messages about clients that disconnect or send malformed requests are discarded.
        // Without this callback, the library would print them to stderr.
        settings.complain = { _, _ in }
        settings.answer = { pointer, method, path, request in
            guard let pointer, let method, let path, let request else { return }
            let context = Unmanaged<Context>.fromOpaque(pointer).takeUnretainedValue()
            HTTPServer.answer(context, String(cString: method), String(cString: path), request)
        }
        settings.release = { ticket in
            if let ticket { Unmanaged<SuspendedHTTPRequest>.fromOpaque(ticket).release() }
        }
        return cmicrohttp_start(&settings)
    }

    // MARK: Handling a request

    private static let methods = "GET, HEAD, OPTIONS"

    private static func answer(
        _ context: Context, _ method: String, _ path: String, _ request: OpaquePointer
    ) {
        if let response = SuspendedHTTPRequest.response(for: request) { return reply(request, response) }
        if !["GET", "HEAD", "OPTIONS"].contains(method), let command = Endpoints.commands[path] {
            let text = "\(method) is not allowed: this port is read-only; use: \(command)\n"
            return reply(request, .text(405, text), allow: methods)
        }
        guard let endpoint = Endpoints.find(path) else { return reply(request, Endpoints.notFound()) }
        let report = context.report()
        let asked = HTTPRequest(path: path, arguments: arguments(of: request), now: BootClock.now())
        switch method {
        case "GET", "HEAD":
            if let log = context.log, let question = endpoint.question {
                return ask(question, asked, of: log, context.held, request)
            }
            reply(request, endpoint.answer(report, asked))
        case "OPTIONS":
            let isAsked = context.log != nil && endpoint.question != nil
            let response = isAsked ? HTTPResponse.text(200, "") : endpoint.answer(report, asked)
            let bare = HTTPResponse(status: response.status, type: response.type, body: [])
            reply(request, bare, allow: methods)
        default:
            let refusal = HTTPResponse.text(405, "\(method) is not allowed: this port is read-only\n")
            reply(request, refusal, allow: methods)
        }
    }

    private static func ask(
        _ question: (HTTPRequest) throws(BadRequest) -> LSNRequest, _ asked: HTTPRequest,
        of log: LSNRequestHandler,
        _ waiting: SuspendedHTTPRequests, _ request: OpaquePointer
    ) {
        do throws(BadRequest) {
            let question = try question(asked)
            let held = SuspendedHTTPRequest()
            guard waiting.hold(request, held) else {
                return reply(
                    request,
                    .text(
                        503,
                        "\(waitingLimit) LSN requests are already waiting, which is the limit: try "
                            + "again\n"))
            }
            log(question) { waiting.answer(held, LSNEndpoints.response($0)) }
        } catch {
            reply(request, .text(400, error.text + "\n"))
        }
    }

    private static func reply(_ request: OpaquePointer, _ response: HTTPResponse, allow: String? = nil) {
        response.body.withUnsafeBytes { body in
            cmicrohttp_reply(request, response.status, response.type, allow, body.baseAddress, body.count)
        }
    }

    private static func arguments(of request: OpaquePointer) -> [(name: String, value: String)] {
        var found: [(name: String, value: String)] = []
        withUnsafeMutablePointer(to: &found) { list in
            cmicrohttp_arguments(request, list) { list, name, value in
                guard let list, let name else { return }
                let pairs = list.assumingMemoryBound(to: [(name: String, value: String)].self)
                pairs.pointee.append((String(cString: name), value.map { String(cString: $0) } ?? ""))
            }
        }
        return found
    }
}

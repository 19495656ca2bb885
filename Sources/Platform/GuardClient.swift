internal import Glibc

/// The reason why a request to the guard got no answer. The guard (`matriarch-guard`) is the parent process
/// of Postgres, and stops a primary whose lease has expired.
///
/// After any of these failures, it is unknown whether the guard has executed the request.
public enum GuardFailure: Error, Hashable, Sendable, CustomStringConvertible {
    /// The guard is not running, or has closed the connection.
    case gone(String)
    /// The guard did not answer in time, because its process is stopped or gets no CPU time. The connection
    /// must not be used again.
    case silent
    /// The guard sent a packet that this program does not understand.
    case garbled(String)

    public var description: String {
        switch self {
        case .gone(let reason): "there is no connection to matriarch-guard (\(reason))"
        case .silent: "matriarch-guard does not answer"
        case .garbled(let packet): "matriarch-guard sent an unknown message (\(packet))"
        }
    }
}

/// Describes how to start the guard: its executable, its command-line options, and the path of its socket.
public struct GuardLaunchCommand: Sendable {
    public let executable: String
    public let runtimeDirectory: String
    public let dataDirectory: String
    public var postgres: String
    /// The file that receives the output of Postgres. If nil, Postgres writes to the same output as the
    /// guard.
    public let logFile: String?
    public var watchdog: (device: String, seconds: Int64)?

    public init(
        executable: String, runtimeDirectory: String, dataDirectory: String, postgres: String,
        logFile: String? = nil
    ) {
        self.executable = executable
        self.runtimeDirectory = runtimeDirectory
        self.dataDirectory = dataDirectory
        self.postgres = postgres
        self.logFile = logFile
    }

    public var socketPath: String { Self.socketPath(runtimeDirectory: runtimeDirectory) }

    public static func socketPath(runtimeDirectory: String) -> String { "\(runtimeDirectory)/guard.sock" }

    public var arguments: [String] {
        var arguments = [
            "--runtime-directory", runtimeDirectory, "--data-directory", dataDirectory, "--postgres",
            postgres,
        ]
        if let logFile { arguments += ["--log", logFile] }
        if let watchdog {
            arguments += ["--watchdog", watchdog.device, "--watchdog-timeout", String(watchdog.seconds)]
        }
        return arguments
    }

    /// Starts the guard as a detached process that outlives the caller, for systems where no service manager
    /// starts the guard. The guard's socket appears shortly after this method returns.
    ///
    /// If a guard is already running in the same runtime directory, the new guard exits immediately with
    /// status 75.
    public func launch(standardError: ChildProcess.OutputDestination = .inherit) throws(SystemError)
        -> ChildProcess
    {
        try ChildProcess.spawn(
            executable: executable, arguments: arguments, standardOutput: .discard,
            standardError: standardError,
            detached: true)
    }
}

/// A blocking connection to the guard, for use by worker threads, tests and command-line programs. This class
/// is not thread-safe.
public final class GuardClient {
    /// The size of the receive buffer, in bytes. Every packet that the guard sends is smaller.
    static let packetLimit = 4096

    private let fd: Int32

    /// Connects to the guard.
    ///
    /// - Parameter session: The session number to send in a `hello` request. If nil, no `hello` is sent, and
    ///   the guard accepts only `state` requests.
    /// - Throws: A `GuardFailure`, which is `.gone` if the guard is not running.
    public init(socketPath: String, session: Int64?, timeout: Duration = .seconds(2)) throws {
        do {
            fd = try Sockets.connect(to: .unix(socketPath), kind: .packets)
        } catch {
            throw GuardFailure.gone("\(error)")
        }
        guard let session else { return }
        let answer = try request(.hello(session: session), timeout: timeout)
        if case .refused(_, _, let explanation) = answer { throw GuardFailure.gone(explanation) }
    }

    deinit { close(fd) }

    /// Sends a request to the guard, and waits for the answer.
    ///
    /// After a `.silent` error, discard this client and create a new one. The late answer could still arrive,
    /// and would be mistaken for the answer to the next request.
    public func request(
        _ request: GuardRequest, timeout: Duration = .seconds(2),
        onEvent: (GuardEvent) -> Void = { _ in }
    ) throws(GuardFailure) -> GuardAnswer {
        let deadline = BootClock.now() + timeout
        try Self.send(request, to: fd)
        while true {
            switch try receive(until: deadline) {
            case .answer(let answer): return answer
            case .event(let event): onEvent(event)
            case nil: throw .silent
            }
        }
    }

    func receive(until deadline: Deadline) throws(GuardFailure) -> GuardPacket? {
        while true {
            if let packet = try Self.receive(from: fd) { return packet }
            if deadline.isPast { return nil }
            var wait = pollfd(fd: fd, events: Int16(POLLIN), revents: 0)
            _ = poll(&wait, 1, deadline.pollTimeout)
        }
    }

    static func send(_ request: GuardRequest, to fd: Int32) throws(GuardFailure) {
        do {
            switch try Sockets.write(fd, request.packet) {
            case .bytes: return
            // The socket buffer holds hundreds of packets, so a full buffer means that the guard has stopped
            // reading.
            case .wouldBlock: throw GuardFailure.silent
            case .closed: throw GuardFailure.gone("matriarch-guard closed the connection")
            }
        } catch let failure as GuardFailure {
            throw failure
        } catch {
            throw .gone("\(error)")
        }
    }

    /// Reads the next packet from the guard without blocking. Returns nil if no packet has arrived.
    static func receive(from fd: Int32) throws(GuardFailure) -> GuardPacket? {
        var bytes = [UInt8](repeating: 0, count: packetLimit)
        let transfer: Sockets.TransferResult
        do {
            transfer = try bytes.withUnsafeMutableBytes { try Sockets.read(fd, into: $0) }
        } catch {
            throw .gone("\(error)")
        }
        switch transfer {
        case .wouldBlock: return nil
        case .closed: throw .gone("matriarch-guard closed the connection")
        case .bytes(let count):
            if let packet = GuardPacket(bytes[..<count]) { return packet }
            throw .garbled(String(decoding: bytes[..<count], as: UTF8.self))
        }
    }
}

/// A non-blocking connection to the guard. Answers, events and the loss of the connection are delivered to
/// handlers on the event loop. All methods MUST be called on the loop's thread.
///
/// The guard answers requests in order. If a request times out, it fails with `.silent` and the connection is
/// closed, because a late answer would be mistaken for the answer to the next request.
public final class AsyncGuardClient {
    /// The maximum number of requests that may be waiting for an answer.
    public static let pendingLimit = 64
    /// If a timeout fires later than scheduled by more than this, the agent itself must have been paused.
    private static let timerLateness = Duration.milliseconds(50)
    /// The extra time that the guard gets to answer after the agent was paused.
    private static let wakingTime = Duration.milliseconds(250)

    public typealias Completion = (Result<GuardAnswer, GuardFailure>) -> Void

    /// A request that was sent to the guard and has not been answered yet.
    private struct PendingRequest {
        let timer: TimerID
        let deadline: Deadline
        let completion: Completion
    }

    private let loop: EventLoop
    private var fd: Int32
    private var pending: [PendingRequest] = []
    private let onEvent: (GuardEvent) -> Void
    private let onClosed: (GuardFailure) -> Void

    /// Connects to the guard. The caller must send `.hello` as the first request.
    ///
    /// - Parameter onClosed: Called once when the connection is lost, after all pending requests have failed.
    ///   It is not called after `close`.
    public init(
        loop: EventLoop, socketPath: String, onEvent: @escaping (GuardEvent) -> Void,
        onClosed: @escaping (GuardFailure) -> Void
    ) throws(GuardFailure) {
        self.loop = loop
        self.onEvent = onEvent
        self.onClosed = onClosed
        do {
            fd = try Sockets.connect(to: .unix(socketPath), kind: .packets)
        } catch {
            throw .gone("\(error)")
        }
        do {
            try loop.watch(fd, .read) { [weak self] _ in self?.readAll() }
        } catch {
            Glibc.close(fd)
            throw .gone("\(error)")
        }
    }

    deinit {
        guard fd >= 0 else { return }
        loop.unwatch(fd)
        Glibc.close(fd)
    }

    /// The guard's PID, as reported by the kernel for the socket. It is nil after the connection is lost.
    public var guardProcess: Int32? {
        guard fd >= 0, let peer = try? Sockets.peerCredentials(fd) else { return nil }
        return peer.pid
    }

    /// Sends a request to the guard. `completion` is called exactly once, on the event loop, and never before
    /// this method returns.
    public func send(_ request: GuardRequest, timeout: Duration, _ completion: @escaping Completion) {
        let deadline = BootClock.now() + timeout
        let timer = loop.at(deadline) { [weak self] in self?.expire(at: deadline) }
        pending.append(PendingRequest(timer: timer, deadline: deadline, completion: completion))
        guard fd >= 0 else {
            return loseSoon(.gone("the connection to matriarch-guard had already been lost"))
        }
        if pending.count > Self.pendingLimit { return loseSoon(.silent) }
        do {
            try GuardClient.send(request, to: fd)
        } catch {
            loseSoon(error)
        }
    }

    /// Closes the connection. All pending requests fail.
    public func close() {
        tearDown(.gone("Matriarch itself closed the connection"))
    }

    /// Handles the timeout of a request. It first reads the socket, because the agent itself may have been
    /// delayed while the answer was already waiting. A false timeout could get a healthy Postgres killed.
    private func expire(at deadline: Deadline, mayWait: Bool = true) {
        readAll()
        guard pending.contains(where: { $0.deadline <= deadline }) else { return }
        // If the timer fired late, the whole machine may have been paused, including the guard. In that case,
        // give the guard one more short period to answer.
        guard mayWait, deadline.elapsed > Self.timerLateness else { return lose(.silent) }
        loop.after(Self.wakingTime) { [weak self] in self?.expire(at: deadline, mayWait: false) }
    }

    private func readAll() {
        while fd >= 0 {
            do {
                guard let packet = try GuardClient.receive(from: fd) else { return }
                handlePacket(packet)
            } catch {
                return lose(error)
            }
        }
    }

    private func handlePacket(_ packet: GuardPacket) {
        switch packet {
        case .event(let event): onEvent(event)
        case .answer(let answer):
            if pending.isEmpty { return lose(.garbled("an answer, although no request was pending")) }
            let first = pending.removeFirst()
            loop.cancel(first.timer)
            first.completion(.success(answer))
        }
    }

    private func loseSoon(_ failure: GuardFailure) {
        loop.at(.zero) { [weak self] in self?.lose(failure) }
    }

    private func lose(_ failure: GuardFailure) {
        let wasOpen = fd >= 0
        tearDown(failure)
        if wasOpen { onClosed(failure) }
    }

    private func tearDown(_ failure: GuardFailure) {
        if fd >= 0 {
            loop.unwatch(fd)
            Glibc.close(fd)
            fd = -1
        }
        let failed = pending
        pending = []
        for request in failed {
            loop.cancel(request.timer)
            request.completion(.failure(failure))
        }
    }
}

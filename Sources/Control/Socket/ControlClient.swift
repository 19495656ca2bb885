internal import Glibc
internal import Platform

/// The client with which the `matriarch` program sends a request to the local agent's control socket. A call
/// blocks until the reply is complete or a timeout expires.
public struct ControlClient {
    /// The reason why a request got no complete reply from the agent.
    public enum Failure: Error, Equatable, CustomStringConvertible {
        /// No agent listens on the socket, or the request could not be sent.
        case unreachable(String)
        /// The current user has no permission to access the socket.
        case forbidden(String)
        /// The agent sent nothing before the timeout expired.
        case silent(path: String, seconds: Int64)
        /// The connection was closed, or an invalid message arrived, before the agent sent its exit code.
        case broken(String)

        public var description: String {
            switch self {
            case .unreachable(let why): "the agent is not reachable: \(why)"
            case .forbidden(let why): "not permitted: \(why)"
            case .silent(let path, let seconds): "the agent on \(path) did not answer within \(seconds) s"
            case .broken(let why): "could not get a complete answer from the agent: \(why)"
            }
        }

        public var exitCode: ExitCode {
            switch self {
            case .unreachable, .broken: .unreachable
            case .forbidden: .notPermitted
            case .silent: .tryAgain
            }
        }
    }

    private let path: String

    public init(socketPath: String) { path = socketPath }

    /// Sends `request` to the agent, and passes each part of the reply to `receive` as it arrives.
    ///
    /// - Parameters:
    ///   - silence: The longest time to wait for more data from the agent. Nil means no timeout, as needed
    ///     for `--follow`.
    ///   - receive: A function that is called for each line of text and each JSON value.
    /// - Returns: The exit code that the agent sent, and the reason for a failure.
    public func run(
        _ request: ControlRequest, silence: Duration? = .seconds(30), receive: (ControlAnswer) -> Void
    ) throws(Failure) -> (code: Int32, reason: String?) {
        let fd = try connect()
        defer { close(fd) }
        try send(request, fd)
        var buffer: [UInt8] = []
        while true {
            switch ControlFrame.take(from: &buffer, limit: ControlFrame.answerLimit) {
            case .incomplete: try read(fd, into: &buffer, silence)
            case .tooLong(let length):
                throw Failure.broken(
                    "the agent sent a message of \(length) bytes, which is over the size limit")
            case .frame(let frame):
                switch ControlFrame.answer(frame) {
                case .exit(let code, let reason): return (code, reason)
                case .some(let answer): receive(answer)
                case nil:
                    throw Failure.broken(
                        "a message could not be parsed; check that matriarch and matriarchd "
                            + "have the same version"
                    )
                }
            }
        }
    }

    private func connect() throws(Failure) -> Int32 {
        do {
            return try Sockets.connect(to: .unix(path))
        } catch {
            let what = "\(error.detail.isEmpty ? path : error.detail): \(error.reason)"
            if error.code == EACCES {
                throw .forbidden("\(what): this user has no permission to access the socket's directory")
            }
            throw .unreachable("\(what): is matriarchd running?")
        }
    }

    private func send(_ request: ControlRequest, _ fd: Int32) throws(Failure) {
        guard let bytes = try? ControlFrame.encode(request) else {
            throw .broken("internal error: the request could not be encoded")
        }
        // A valid request fits into the socket's buffer, so a partial write is treated as an error.
        guard (try? Sockets.write(fd, bytes)) == .bytes(bytes.count) else {
            throw .unreachable("\(path): the request could not be sent to the agent")
        }
    }

    private func read(_ fd: Int32, into buffer: inout [UInt8], _ silence: Duration?) throws(Failure) {
        let deadline = silence.map(Deadline.after)
        var chunk = [UInt8](repeating: 0, count: 64 * 1024)
        while true {
            switch chunk.withUnsafeMutableBytes({ try? Sockets.read(fd, into: $0) }) {
            case .bytes(let count): return buffer += chunk[..<count]
            case .closed, nil: throw .broken("the connection was closed")
            case .wouldBlock: break
            }
            let left = deadline.map { $0.pollTimeout } ?? -1
            if left == 0 { throw .silent(path: path, seconds: silence?.wholeSeconds ?? 0) }
            var wait = pollfd(fd: fd, events: Int16(POLLIN), revents: 0)
            _ = poll(&wait, 1, Int32(clamping: left))
        }
    }
}

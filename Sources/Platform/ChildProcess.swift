internal import CLinux
internal import Glibc

/// A program that this process has started. The program is signalled and waited for through a pidfd, so that
/// an unrelated process that reuses its PID is never mistaken for it.
///
/// The child gets its own process group and default signal handlers, and inherits no file descriptors except
/// 0, 1 and 2. This class is not thread-safe: a single owner either calls `wait` or polls with `exitIfEnded`.
public final class ChildProcess {
    /// The destination of the child's standard output or standard error.
    public enum OutputDestination: Sendable, Equatable {
        case discard
        /// The child writes to the corresponding stream of this process.
        case inherit
        /// The child writes to this open file descriptor. The caller remains responsible for closing the
        /// descriptor.
        case descriptor(Int32)
        /// The output is read through a pipe while `wait` runs, and the last `limit` bytes are kept in
        /// memory.
        case capture(limit: Int)
    }

    /// Identifies the child's standard output or standard error.
    public enum Stream: Sendable { case output, error }

    /// How a child process terminated.
    public enum Exit: Equatable, Sendable, CustomStringConvertible {
        case status(Int32)
        case signal(Int32)
        /// The program has exited, but its exit status is not available. This is always so for a detached
        /// program, because init is its parent and receives the status.
        case unknown

        public var isSuccess: Bool { self == .status(0) }

        public var description: String {
            switch self {
            case .status(let code): "exit status \(code)"
            case .signal(let number): "signal \(number)"
            case .unknown: "ended"
            }
        }
    }

    public static let killSignal = SIGKILL

    /// The size of one read of captured output, in bytes.
    private static let pieceBytes = 16 * 1024
    /// The maximum number of reads from each output pipe after the program has exited. The limit is needed
    /// because a child of the program may keep the pipe open and continue to write.
    private static let drainPieces = 64

    public let pid: Int32
    public let executable: String
    private let pidfd: Int32
    private let isDetached: Bool
    private var exit: Exit?
    private var captures: [Stream: OutputCapture] = [:]

    /// The read end of one output pipe, and the most recent bytes that were read from the pipe.
    private struct OutputCapture {
        var fd: Int32
        let limit: Int
        var tail: [UInt8] = []

        mutating func keep(_ piece: ArraySlice<UInt8>) {
            tail.append(contentsOf: piece)
            // Trim the buffer only when it reaches twice the limit, so that its bytes are not moved after
            // every read.
            if tail.count > 2 * limit { tail.removeFirst(tail.count - limit) }
        }
    }

    private init(
        pid: Int32, executable: String, pidfd: Int32, isDetached: Bool, captures: [Stream: OutputCapture]
    ) {
        self.pid = pid
        self.executable = executable
        self.pidfd = pidfd
        self.isDetached = isDetached
        self.captures = captures
        if pidfd < 0 { exit = .unknown }
    }

    deinit {
        for capture in captures.values where capture.fd >= 0 { close(capture.fd) }
        if pidfd >= 0 { close(pidfd) }
    }

    /// Starts a program, and returns after its `exec` has succeeded.
    ///
    /// - Parameters:
    ///   - arguments: The command-line arguments, without the program's own name.
    ///   - environment: The child's complete environment, or nil to pass on the environment of this process.
    ///   - deathSignal: The signal that the child receives when the calling *thread* exits, or 0 for none.
    ///     Use it only from a thread that lives as long as the process.
    ///   - detached: Whether the program runs in a new session and is not a child of this process, so that it
    ///     can outlive this process.
    ///   - ownSession: Whether the program remains a child but leads a new session, as a systemd service
    ///     does.
    /// - Throws: A `SystemError` with the step that failed, its errno, and the program's path as the detail.
    public static func spawn(
        executable: String, arguments: [String] = [], environment: [String: String]? = nil,
        workingDirectory: String? = nil, standardOutput: OutputDestination = .inherit,
        standardError: OutputDestination = .inherit,
        deathSignal: Int32 = 0, detached: Bool = false, ownSession: Bool = false
    ) throws(SystemError) -> ChildProcess {
        let output = try OutputDescriptors(standardOutput, inherited: STDOUT_FILENO)
        let error = try OutputDescriptors(standardError, inherited: STDERR_FILENO)
        var pid: pid_t = 0
        var pidfd: Int32 = -1
        let variables = (environment ?? Self.inheritedEnvironment).map { "\($0.key)=\($0.value)" }.sorted()
        let step = withCStrings([executable] + arguments) { argumentList in
            withCStrings(variables) { environmentList in
                withCString(workingDirectory) { directory in
                    executable.withCString { path in
                        var command = clinux_command(
                            executable: path, arguments: argumentList, environment: environmentList,
                            directory: directory, standard_input: -1, standard_output: output.childEnd,
                            standard_error: error.childEnd, death_signal: deathSignal, detached: detached,
                            own_session: ownSession)
                        return clinux_spawn(&command, &pid, &pidfd)
                    }
                }
            }
        }
        let code = errno
        output.closeChildEnd()
        error.closeChildEnd()
        if step != clinux_spawn_ok {
            output.closeOurEnd()
            error.closeOurEnd()
            throw SystemError(call: name(of: step), code: code, detail: executable)
        }
        var captures: [Stream: OutputCapture] = [:]
        if let limit = output.limit { captures[.output] = OutputCapture(fd: output.ourEnd, limit: limit) }
        if let limit = error.limit { captures[.error] = OutputCapture(fd: error.ourEnd, limit: limit) }
        return ChildProcess(
            pid: pid, executable: executable, pidfd: pidfd, isDetached: detached, captures: captures)
    }

    /// The starting point for a child's environment: that of this process, without the variables in which
    /// the agent can be given a password.
    public static var inheritedEnvironment: [String: String] {
        let withheld = ["OPERATOR_PASSWORD", "REPL_PASSWORD", "MATRIARCH_STANDBY_SOURCE"]
        return ownEnvironment.filter { !withheld.contains($0.key) }
    }

    /// The environment of this process.
    public static var ownEnvironment: [String: String] {
        var variables: [String: String] = [:]
        var next = environ
        while let entry = next.pointee {
            let pair = String(cString: entry).split(
                separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            if pair.count == 2 { variables[String(pair[0])] = String(pair[1]) }
            next += 1
        }
        return variables
    }

    /// Replaces this process with another program, by calling `execv`.
    ///
    /// - Parameter words: The new program's `argv`: its name, followed by its arguments.
    /// - Returns: The error from `execv`. On success, this function does not return.
    public static func replaceProcessImage(_ path: String, _ words: [String]) -> SystemError {
        withCStrings(words) { arguments in
            execv(path, arguments)
            return SystemError(call: "execv", code: errno, detail: path)
        }
    }

    /// Returns how the program terminated, or nil if it is still running. This method does not block.
    public func exitIfEnded() -> Exit? {
        if exit != nil { return exit }
        if isDetached {
            var wait = pollfd(fd: pidfd, events: Int16(POLLIN), revents: 0)
            if poll(&wait, 1, 0) > 0 { exit = .unknown }
            return exit
        }
        var code: Int32 = 0
        switch clinux_reap(pidfd, &code) {
        case 0: return nil
        case 1: exit = code < 0 ? .signal(-code) : .status(code)
        // Other code has already reaped the child, so the child has exited but its status is lost.
        default: exit = .unknown
        }
        return exit
    }

    /// Waits for the program to exit, and reads its captured output in the meantime.
    ///
    /// - Parameter onOutput: Receives each chunk of captured output as it arrives, for example to report
    ///   progress. The end of the output is also kept for `captured`.
    /// - Returns: How the program terminated, or nil if it is still running at the deadline.
    public func wait(
        until deadline: Deadline = .never, onOutput: ((Stream, ArraySlice<UInt8>) -> Void)? = nil
    ) -> Exit? {
        while true {
            if let exit = exitIfEnded() {
                drain(onOutput)
                return exit
            }
            let left = deadline.pollTimeout
            if left == 0 { return nil }
            var waits = [pollfd(fd: pidfd, events: Int16(POLLIN), revents: 0)]
            for capture in captures.values where capture.fd >= 0 {
                waits.append(pollfd(fd: capture.fd, events: Int16(POLLIN), revents: 0))
            }
            _ = poll(&waits, nfds_t(waits.count), left)
            for stream in [Stream.output, .error] { readPiece(stream, onOutput) }
        }
    }

    /// Sends a signal to the program. Does nothing if the program has already exited.
    ///
    /// - Throws: A `SystemError`, such as EPERM, if the signal cannot be sent.
    public func signal(_ number: Int32) throws(SystemError) {
        if pidfd < 0 { return }
        do {
            try system("pidfd_send_signal", executable) { clinux_pidfd_send_signal(pidfd, number) }
        } catch {
            if error.code != ESRCH { throw error }
        }
    }

    /// Returns the last bytes of a captured stream as text, up to the capture limit. The text is empty if the
    /// stream was not captured.
    public func captured(_ stream: Stream) -> String {
        guard let capture = captures[stream] else { return "" }
        return String(decoding: capture.tail.suffix(capture.limit), as: UTF8.self)
    }

    /// Runs a program, and waits until it exits.
    ///
    /// - Parameter deadline: The time at which the program and its process group are killed, if the program
    ///   is still running.
    /// - Returns: How the program terminated (signal 9 if it was killed at the deadline), and the last
    ///   `captureLimit` bytes of its standard output and of its standard error.
    public static func run(
        _ executable: String, _ arguments: [String] = [], environment: [String: String]? = nil,
        workingDirectory: String? = nil, until deadline: Deadline, captureLimit: Int = 64 * 1024
    ) throws(SystemError) -> (exit: Exit, output: String, error: String) {
        let child = try spawn(
            executable: executable, arguments: arguments, environment: environment,
            workingDirectory: workingDirectory, standardOutput: .capture(limit: captureLimit),
            standardError: .capture(limit: captureLimit))
        var exit = child.wait(until: deadline)
        if exit == nil { exit = try child.stop() }
        return (exit ?? .unknown, child.captured(.output), child.captured(.error))
    }

    /// Waits for the program to exit. Stops the program if the deadline passes or `isWanted` returns false.
    ///
    /// - Parameters:
    ///   - interval: How often `isWanted` is called.
    ///   - stopping: The signal that stops the program, and how long to wait for the exit after sending the
    ///     signal.
    /// - Returns: How the program terminated, or nil if this method had to stop it.
    public func finish(
        until deadline: Deadline = .never, every interval: Duration = .milliseconds(100),
        stopping: (signal: Int32, within: Duration?) = (killSignal, nil),
        isWanted: () throws -> Bool = { true },
        onOutput: ((Stream, ArraySlice<UInt8>) -> Void)? = nil
    ) throws -> Exit? {
        repeat {
            if let exit = wait(until: .after(interval), onOutput: onOutput) { return exit }
        } while try !deadline.isPast && isWanted()
        try stop(by: stopping.signal, within: stopping.within)
        return nil
    }

    /// Sends a signal to the program, and waits for the program to exit. SIGKILL is sent to the whole process
    /// group, because otherwise the program's own children, such as a shell's command or a worker, would keep
    /// running.
    ///
    /// - Parameter limit: The longest time to wait, or nil to wait forever. Set a limit for a program that
    ///   may be stuck in disk I/O.
    /// - Returns: How the program terminated, or nil if it is still running after `limit`.
    @discardableResult
    public func stop(by number: Int32 = killSignal, within limit: Duration? = nil) throws(SystemError)
        -> Exit?
    {
        if number != SIGKILL || kill(-pid, SIGKILL) != 0 { try signal(number) }
        return wait(until: limit.map(Deadline.after) ?? .never)
    }

    // MARK: Captured output

    private func drain(_ onOutput: ((Stream, ArraySlice<UInt8>) -> Void)?) {
        for stream in [Stream.output, .error] {
            for _ in 0..<Self.drainPieces where !readPiece(stream, onOutput) { break }
        }
    }

    /// Reads one chunk of captured output without blocking. Returns false if no output is available at the
    /// moment, or if the pipe is closed.
    @discardableResult
    private func readPiece(_ stream: Stream, _ onOutput: ((Stream, ArraySlice<UInt8>) -> Void)?) -> Bool {
        guard var capture = captures[stream], capture.fd >= 0 else { return false }
        var piece = [UInt8](repeating: 0, count: Self.pieceBytes)
        let count = read(capture.fd, &piece, piece.count)
        if count > 0 {
            captures[stream]?.keep(piece[..<count])
            onOutput?(stream, piece[..<count])
            return true
        }
        if count < 0, errno == EAGAIN || errno == EINTR { return false }
        close(capture.fd)
        capture.fd = -1
        captures[stream] = capture
        return false
    }

    /// The file descriptors that connect one output stream while the child is being started. `childEnd` is
    /// given to the child, and `ourEnd` is the read end of the pipe if the output is captured.
    private struct OutputDescriptors {
        var childEnd: Int32 = -1
        var ourEnd: Int32 = -1
        var limit: Int?

        init(_ output: OutputDestination, inherited: Int32) throws(SystemError) {
            switch output {
            case .discard: break
            case .inherit: childEnd = inherited
            case .descriptor(let fd): childEnd = fd
            case .capture(let bytes):
                var ends: [Int32] = [-1, -1]
                try system("pipe2") { clinux_pipe(&ends) }
                (ourEnd, childEnd, limit) = (ends[0], ends[1], bytes)
                try system("fcntl") { fcntl(ends[0], F_SETFL, O_NONBLOCK) }
            }
        }

        func closeChildEnd() { if limit != nil { close(childEnd) } }
        func closeOurEnd() { if limit != nil { close(ourEnd) } }
    }

    private static func name(of step: clinux_spawn_step) -> String {
        switch step {
        case clinux_spawn_fork: "fork"
        case clinux_spawn_directory: "chdir"
        case clinux_spawn_descriptors: "spawn (descriptors)"
        case clinux_spawn_parent_gone: "spawn (parent gone)"
        default: "execve"
        }
    }
}

/// Calls `body` with a null-terminated array of C strings. The array is valid only during the call.
private func withCStrings<Result>(
    _ strings: [String], _ body: (UnsafePointer<UnsafeMutablePointer<CChar>?>) -> Result
) -> Result {
    var pointers = strings.map { strdup($0) }
    pointers.append(nil)
    defer { for pointer in pointers { free(pointer) } }
    return pointers.withUnsafeBufferPointer { buffer in
        guard let start = buffer.baseAddress else {
            fatalError(
                "internal error (please report it): the argument list for a "
                    + "child process has no memory address")
        }
        return body(start)
    }
}

private func withCString<Result>(_ text: String?, _ body: (UnsafePointer<CChar>?) -> Result) -> Result {
    guard let text else { return body(nil) }
    return text.withCString { body($0) }
}

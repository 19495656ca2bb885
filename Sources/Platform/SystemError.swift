internal import Glibc

/// The error from a failed system call. It holds the name of the call, the errno value, and the object that
/// the call was applied to.
public struct SystemError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The name of the system call, such as "open" or "fsync".
    public let call: String
    /// The errno value that the call set.
    public let code: Int32
    /// The path, address or process that the call was applied to, sometimes followed by an explanation of the
    /// limit that was violated. The text may be empty.
    public let detail: String

    public init(call: String, code: Int32, detail: String = "") {
        self.call = call
        self.code = code
        self.detail = detail
    }

    /// The system's message for the errno value, such as "No such file or directory".
    public var reason: String {
        // Use `strerror_r`, because `strerror` may share one buffer between threads.
        withUnsafeTemporaryAllocation(of: CChar.self, capacity: 128) { buffer in
            guard let start = buffer.baseAddress, strerror_r(code, start, buffer.count) == 0 else {
                return "error \(code)"
            }
            return String(cString: start)
        }
    }

    /// Whether the call failed because this process or the machine has run out of descriptors or memory. Such
    /// an error says nothing about the object of the call.
    public var isShortage: Bool { [EMFILE, ENFILE, ENOMEM, ENOBUFS].contains(code) }

    public var description: String {
        detail.isEmpty ? "\(call): \(reason)" : "\(call): \(reason): \(detail)"
    }
}

/// Runs the system call in `body`, and retries it if a signal interrupts it (EINTR).
///
/// - Parameter detail: The path, address or other object to mention in the error. It is evaluated only if the
///   call fails.
/// - Throws: A `SystemError` with the current errno if `body` returns -1.
@discardableResult
public func system<Result: FixedWidthInteger & SignedInteger>(
    _ call: String, _ detail: @autoclosure () -> String = "", _ body: () -> Result
) throws(SystemError) -> Result {
    while true {
        let result = body()
        if result != -1 { return result }
        let code = errno
        if code != EINTR { throw SystemError(call: call, code: code, detail: detail()) }
    }
}

/// Runs `setUp` to configure the new file descriptor `fd`. If `setUp` throws, closes the descriptor so that
/// it does not leak, and rethrows the error.
public func closingOnFailure(_ fd: Int32, _ setUp: () throws(SystemError) -> Void) throws(SystemError) {
    do {
        try setUp()
    } catch {
        close(fd)
        throw error
    }
}

/// An error that consists only of a message. Use it when callers only report the error, and do not need to
/// distinguish it from other errors.
public struct Failure: Error, Equatable, CustomStringConvertible {
    public let description: String

    public init(_ description: String) { self.description = description }
}

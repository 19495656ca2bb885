internal import CLinux
internal import Glibc

/// An exclusive `flock` on a file or directory. The lock is held until this object is deinitialized or the
/// process exits.
public final class FileLock: Sendable {
    /// The error that is thrown when the lock is already held by someone else.
    public struct AlreadyLockedError: Error, CustomStringConvertible {
        public let path: String
        /// The PID of the process that holds the lock. It is nil if /proc/locks does not show the holder, for
        /// example because the holder is in another PID namespace.
        public let holder: Int32?
        public var description: String {
            "\(path) is locked by " + (holder.map { "process \($0)" } ?? "another process")
        }
    }

    public let fd: Int32
    public let path: String

    /// Wraps a lock that this process already holds, because it inherited the descriptor `fd` across an
    /// `exec`.
    public init(fd: Int32, path: String) {
        self.fd = fd
        self.path = path
    }

    deinit { close(fd) }

    /// Opens `path` and tries once to lock it, without waiting. Child processes do not inherit the lock.
    static func take(_ path: String, flags: Int32) throws -> FileLock {
        let fd = try system("open", path) { open(path, flags | O_CLOEXEC, 0o600) }
        do {
            try system("flock", path) { flock(fd, LOCK_EX | LOCK_NB) }
        } catch {
            let holder = holder(of: fd)
            close(fd)
            if error.code == EWOULDBLOCK { throw AlreadyLockedError(path: path, holder: holder) }
            throw error
        }
        return FileLock(fd: fd, path: path)
    }

    /// Returns the PID that /proc/locks lists as holding the lock on the file `fd`, or nil if none is listed.
    private static func holder(of fd: Int32) -> Int32? {
        var status = stat()
        guard fstat(fd, &status) == 0, let locks = try? Files.readText("/proc/locks") else { return nil }
        let major = String(clinux_device_major(status.st_dev), radix: 16)
        let minor = String(clinux_device_minor(status.st_dev), radix: 16)
        let file = "\(padded(major)):\(padded(minor)):\(status.st_ino)"
        for line in locks.split(separator: "\n") {
            // A line of /proc/locks looks like this: "1: FLOCK  ADVISORY  WRITE 1234 fe:00:5678 0 EOF".
            let words = line.split(separator: " ")
            if words.count > 5, words[1] == "FLOCK", words[5] == file { return Int32(words[4]) }
        }
        return nil
    }

    private static func padded(_ hexadecimal: String) -> String {
        hexadecimal.count < 2 ? "0" + hexadecimal : hexadecimal
    }
}

extension Files {
    /// Takes an exclusive lock on a file, without waiting. Creates the file if it does not exist.
    ///
    /// - Throws: `FileLock.AlreadyLockedError` if another process holds the lock, or `SystemError` for any
    ///   other failure.
    public static func lock(_ path: String) throws -> FileLock {
        try FileLock.take(path, flags: O_RDWR | O_CREAT)
    }

    /// Takes an exclusive lock on a directory, without waiting. The directory itself is locked, so no lock
    /// file is created.
    ///
    /// - Throws: `FileLock.AlreadyLockedError` if another process holds the lock, or `SystemError` for any
    ///   other failure.
    public static func lockDirectory(_ path: String) throws -> FileLock {
        try FileLock.take(path, flags: O_RDONLY | O_DIRECTORY)
    }
}

internal import CLinux
internal import Glibc

/// A small file that is overwritten again and again. Its descriptor stays open, so a write succeeds even
/// while the process or the machine has no free descriptors. This class is not thread-safe.
public final class OpenFile {
    public let path: String
    private var descriptor: Int32?

    public init(_ path: String) { self.path = path }

    deinit { if let descriptor { close(descriptor) } }

    /// Writes like `Files.overwrite`. If somebody has removed or replaced the file, it is opened again.
    public func overwrite(_ bytes: [UInt8]) throws(SystemError) {
        var status = stat()
        if let known = descriptor, fstat(known, &status) != 0 || status.st_nlink == 0 {
            close(known)
            descriptor = nil
        }
        let fd: Int32
        if let descriptor { fd = descriptor } else { fd = try Files.openForOverwriting(path, mode: 0o600) }
        descriptor = fd
        try Files.overwrite(bytes, in: fd, path)
    }
}

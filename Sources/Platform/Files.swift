internal import CLinux
internal import Glibc

/// Operations on files and directories. A function with "Durably" in its name flushes its change to disk
/// before it returns.
public enum Files {
    /// Reads the entire content of a small file.
    ///
    /// - Parameter limit: The maximum file size, in bytes. A larger file causes an EFBIG error, and is never
    ///   returned truncated.
    public static func readAll(_ path: String, limit: Int) throws(SystemError) -> [UInt8] {
        let fd = try system("open", path) { open(path, O_RDONLY | O_CLOEXEC) }
        defer { close(fd) }
        var bytes: [UInt8] = []
        let chunk = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: min(limit + 1, 64 * 1024))
        defer { chunk.deallocate() }
        while true {
            let count = try system("read", path) { Glibc.read(fd, chunk.baseAddress, chunk.count) }
            if count == 0 { return bytes }
            bytes.append(contentsOf: chunk[..<count])
            if bytes.count > limit {
                throw SystemError(
                    call: "read", code: EFBIG,
                    detail: "\(path): the file is larger than the limit of \(limit) bytes")
            }
        }
    }

    /// Reads the entire content of a small text file. Bytes that are not valid UTF-8 become replacement
    /// characters.
    public static func readText(_ path: String, limit: Int = 1 << 20) throws(SystemError) -> String {
        String(decoding: try readAll(path, limit: limit), as: UTF8.self)
    }

    /// Replaces a file atomically and durably. After a power failure, the file has either the old content or
    /// the complete new content.
    ///
    /// The function writes a temporary file in the same directory, flushes it, renames it, and then flushes
    /// the directory. If the function throws, the old content remains. The exception is a failure to flush
    /// the directory, after which either version may survive.
    public static func replaceDurably(
        _ path: String, _ bytes: [UInt8], mode: UInt32 = 0o600
    ) throws(SystemError) {
        let temporary = "\(path).new"
        do {
            try write(bytes, to: temporary, mode: mode)
            try system("rename", "\(temporary) to \(path)") { rename(temporary, path) }
        } catch {
            unlink(temporary)
            throw error
        }
        try syncDirectory(directory(of: path))
    }

    /// Overwrites the beginning of a file, and creates the file if it does not exist. The change is not
    /// flushed to disk.
    ///
    /// A write of less than one memory page is atomic as long as the machine does not crash: it is a single
    /// `pwrite`, which completes even if the process is killed.
    public static func overwrite(_ path: String, _ bytes: [UInt8], mode: UInt32 = 0o600) throws(SystemError) {
        let fd = try openForOverwriting(path, mode: mode)
        defer { Glibc.close(fd) }
        try overwrite(bytes, in: fd, path)
    }

    static func openForOverwriting(_ path: String, mode: UInt32) throws(SystemError) -> Int32 {
        try system("open", path) { open(path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, mode) }
    }

    static func overwrite(_ bytes: [UInt8], in fd: Int32, _ path: String) throws(SystemError) {
        let written = try system("pwrite", path) { pwrite(fd, bytes, bytes.count, 0) }
        guard written == bytes.count else { throw SystemError(call: "pwrite", code: EIO, detail: path) }
    }

    /// Appends bytes to a file, and creates the file if it does not exist. The change is not flushed to disk.
    ///
    /// - Returns: The new size of the file, in bytes.
    public static func append(_ path: String, _ bytes: [UInt8], mode: UInt32 = 0o600) throws(SystemError)
        -> Int
    {
        let flags = O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOFOLLOW
        let fd = try system("open", path) { open(path, flags, mode) }
        defer { Glibc.close(fd) }
        try writeFully(bytes[...], to: fd, path)
        return Int(try system("lseek", path) { lseek(fd, 0, SEEK_END) })
    }

    /// Renames `path` to `target`, replacing any file that already exists at `target`.
    public static func move(_ path: String, to target: String) throws(SystemError) {
        try system("rename", "\(path) to \(target)") { rename(path, target) }
    }

    /// Removes a file, and flushes its directory to disk. It is not an error if the file does not exist.
    public static func removeDurably(_ path: String) throws(SystemError) {
        do {
            try system("unlink", path) { unlink(path) }
        } catch {
            // Flush the directory even if the file is missing. An earlier call may have removed the file and
            // been interrupted before the flush.
            if error.code != ENOENT { throw error }
        }
        try syncDirectory(directory(of: path))
    }

    /// Flushes a directory to disk, so that the creation, renaming or removal of its entries survives a
    /// crash.
    public static func syncDirectory(_ path: String) throws(SystemError) {
        try sync(path, flags: O_DIRECTORY)
    }

    public static func syncFile(_ path: String) throws(SystemError) { try sync(path, flags: 0) }

    private static func sync(_ path: String, flags: Int32) throws(SystemError) {
        let fd = try system("open", path) { open(path, O_RDONLY | O_CLOEXEC | flags) }
        defer { close(fd) }
        try system("fsync", path) { fsync(fd) }
    }

    /// Creates a directory, whose parent must exist. If the directory already exists, it is left unchanged,
    /// including its mode.
    public static func makeDirectory(_ path: String, mode: UInt32 = 0o700) throws(SystemError) {
        do {
            try system("mkdir", path) { mkdir(path, mode) }
        } catch {
            if error.code == EEXIST, isDirectory(path) { return }
            throw error
        }
        // `mkdir` applies the umask, so set the requested mode explicitly.
        try system("chmod", path) { chmod(path, mode) }
    }

    /// Creates an anonymous in-memory file (a memfd) that contains `bytes`, and returns its descriptor. The
    /// descriptor stays open across an `exec`.
    public static func inMemory(_ bytes: [UInt8]) throws(SystemError) -> Int32 {
        let fd = try system("memfd_create") { clinux_memory_file() }
        try closingOnFailure(fd) { () throws(SystemError) in try writeFully(bytes[...], to: fd, "memory") }
        return fd
    }

    /// Returns whether a file of any type exists at `path`. Also returns false if the path cannot be
    /// accessed.
    public static func exists(_ path: String) -> Bool {
        var status = stat()
        return lstat(path, &status) == 0
    }

    public static func isDirectory(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
    }

    /// Returns the sorted names of the entries in a directory, without "." and "..".
    public static func list(_ path: String) throws(SystemError) -> [String] {
        guard let stream = opendir(path) else {
            throw SystemError(call: "opendir", code: errno, detail: path)
        }
        defer { closedir(stream) }
        var names: [String] = []
        while true {
            errno = 0
            guard let entry = readdir(stream) else { break }
            let name = withUnsafePointer(to: &entry.pointee.d_name) { pointer in
                pointer.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            if name != ".", name != ".." { names.append(name) }
        }
        if errno != 0 { throw SystemError(call: "readdir", code: errno, detail: path) }
        return names.sorted()
    }

    /// Returns the user ID and group ID of the owner of a file or directory.
    public static func owner(of path: String) throws(SystemError) -> (uid: UInt32, gid: UInt32) {
        var status = stat()
        try system("stat", path) { stat(path, &status) }
        return (status.st_uid, status.st_gid)
    }

    /// Returns how many bytes an unprivileged user can still write to the file system that contains `path`.
    public static func freeBytes(at path: String) throws(SystemError) -> UInt64 { try space(at: path).free }

    /// The size and usage of a file system. Sizes are in bytes.
    public struct FileSystemUsage: Hashable, Sendable {
        public var total: UInt64
        /// The free space that is available to unprivileged users, in bytes.
        public var free: UInt64
        /// The additional free space that is reserved for root, in bytes.
        public var reserved: UInt64 = 0
        /// The number of inodes in use. Both `usedInodes` and `freeInodes` are 0 on a file system that does
        /// not limit the number of files.
        public var usedInodes: UInt64 = 0
        public var freeInodes: UInt64 = 0

        public var used: UInt64 { total - min(total, free + reserved) }
    }

    /// Returns the size and usage of the file system that contains `path`.
    public static func space(at path: String) throws(SystemError) -> FileSystemUsage {
        var status = statvfs()
        try system("statvfs", path) { statvfs(path, &status) }
        let block = UInt64(status.f_frsize)
        let (free, available) = (UInt64(status.f_bfree) * block, UInt64(status.f_bavail) * block)
        var space = FileSystemUsage(
            total: UInt64(status.f_blocks) * block, free: available, reserved: free - min(free, available))
        space.usedInodes = UInt64(status.f_files - min(status.f_files, status.f_ffree))
        space.freeInodes = space.usedInodes == 0 ? 0 : UInt64(status.f_favail)
        return space
    }

    /// Returns the parent directory of `path`, or "." if the path contains no slash.
    public static func directory(of path: String) -> String {
        guard let slash = path.lastIndex(of: "/") else { return "." }
        return slash == path.startIndex ? "/" : String(path[..<slash])
    }

    /// Writes a file and flushes it to disk. The file gets exactly the permissions in `mode`, regardless of
    /// the umask.
    private static func write(_ bytes: [UInt8], to path: String, mode: UInt32) throws(SystemError) {
        let flags = O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW
        let fd = try system("open", path) { open(path, flags, mode) }
        defer { close(fd) }
        try system("fchmod", path) { fchmod(fd, mode) }
        try writeFully(bytes[...], to: fd, path)
        try system("fsync", path) { fsync(fd) }
    }

    /// Writes all of `bytes` to `fd`, continuing after partial writes. `path` is used only in the error
    /// message.
    static func writeFully(_ bytes: ArraySlice<UInt8>, to fd: Int32, _ path: String) throws(SystemError) {
        var written = 0
        while written < bytes.count {
            written += try system("write", path) {
                bytes.withUnsafeBytes { buffer in
                    Glibc.write(fd, buffer.baseAddress.map { $0 + written }, buffer.count - written)
                }
            }
        }
    }
}

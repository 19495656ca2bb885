internal import CLinux
internal import Glibc

/// Files and directories by path. What is written here to last is on the disk when the call returns.
public enum Files {
    /// A whole small file.
    ///
    /// - Parameter limit: the most bytes that make sense; a longer file is refused (EFBIG), not cut.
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

    /// A whole small text file; bytes that are no UTF-8 are replaced.
    public static func readText(_ path: String, limit: Int = 1 << 20) throws(SystemError) -> String {
        String(decoding: try readAll(path, limit: limit), as: UTF8.self)
    }

    /// Replaces a file in one step that survives a power cut: either the old content is there, or all of the
    /// new.
    ///
    /// A temporary file in the same directory is written, flushed and renamed, and the directory is flushed.
    /// When it throws, the old content still stands, or (only if flushing the directory failed) either may.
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

    /// Writes over the beginning of a file, making it where it is not there; not flushed.
    ///
    /// All at once for every process of this boot, as long as it is less than a page: a kill waits for the
    /// end of the one `pwrite`.
    public static func overwrite(_ path: String, _ bytes: [UInt8], mode: UInt32 = 0o600) throws(SystemError) {
        let fd = try system("open", path) { open(path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, mode) }
        defer { Glibc.close(fd) }
        let written = try system("pwrite", path) { pwrite(fd, bytes, bytes.count, 0) }
        guard written == bytes.count else { throw SystemError(call: "pwrite", code: EIO, detail: path) }
    }

    /// Adds to the end of a file, making it where it is not there; not flushed.
    ///
    /// - Returns: how long the file is now, in bytes.
    public static func append(_ path: String, _ bytes: [UInt8], mode: UInt32 = 0o600) throws(SystemError)
        -> Int
    {
        let flags = O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOFOLLOW
        let fd = try system("open", path) { open(path, flags, mode) }
        defer { Glibc.close(fd) }
        try writeFully(bytes[...], to: fd, path)
        return Int(try system("lseek", path) { lseek(fd, 0, SEEK_END) })
    }

    /// Renames, over what may be there.
    public static func move(_ path: String, to target: String) throws(SystemError) {
        try system("rename", "\(path) to \(target)") { rename(path, target) }
    }

    /// Removes a file for good. A file that is not there is no error.
    public static func removeDurably(_ path: String) throws(SystemError) {
        do {
            try system("unlink", path) { unlink(path) }
        } catch {
            // Gone by an earlier call that may not have come to flush the directory.
            if error.code != ENOENT { throw error }
        }
        try syncDirectory(directory(of: path))
    }

    /// Flushes a directory's entries: creations, renames and removals in it.
    public static func syncDirectory(_ path: String) throws(SystemError) {
        try sync(path, flags: O_DIRECTORY)
    }

    public static func syncFile(_ path: String) throws(SystemError) { try sync(path, flags: 0) }

    private static func sync(_ path: String, flags: Int32) throws(SystemError) {
        let fd = try system("open", path) { open(path, O_RDONLY | O_CLOEXEC | flags) }
        defer { close(fd) }
        try system("fsync", path) { fsync(fd) }
    }

    /// Makes one directory; the parent must be there. One that exists is left as it is, mode included.
    public static func makeDirectory(_ path: String, mode: UInt32 = 0o700) throws(SystemError) {
        do {
            try system("mkdir", path) { mkdir(path, mode) }
        } catch {
            if error.code == EEXIST, isDirectory(path) { return }
            throw error
        }
        // mkdir obeys the umask; the mode asked for is the one that is meant.
        try system("chmod", path) { chmod(path, mode) }
    }

    /// A file that has no name and is on no disk. Its descriptor stays open at an exec.
    public static func inMemory(_ bytes: [UInt8]) throws(SystemError) -> Int32 {
        let fd = try system("memfd_create") { clinux_memory_file() }
        try closingOnFailure(fd) { () throws(SystemError) in try writeFully(bytes[...], to: fd, "memory") }
        return fd
    }

    /// True when something of that name is there, of any kind. Also false when it cannot be looked at.
    public static func exists(_ path: String) -> Bool {
        var status = stat()
        return lstat(path, &status) == 0
    }

    public static func isDirectory(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
    }

    /// The names in a directory, sorted, without "." and "..".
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

    /// The owner of a file or directory.
    public static func owner(of path: String) throws(SystemError) -> (uid: UInt32, gid: UInt32) {
        var status = stat()
        try system("stat", path) { stat(path, &status) }
        return (status.st_uid, status.st_gid)
    }

    /// Bytes that an ordinary user may still write in the file system of `path`.
    public static func freeBytes(at path: String) throws(SystemError) -> UInt64 { try space(at: path).free }

    /// A file system, in bytes.
    public struct Space: Hashable, Sendable {
        public var total: UInt64
        /// What an ordinary user may still write.
        public var free: UInt64
        /// What only root may still write.
        public var reserved: UInt64 = 0
        /// Both are 0 on a file system without a limit on the number of files.
        public var usedInodes: UInt64 = 0
        public var freeInodes: UInt64 = 0

        public var used: UInt64 { total - min(total, free + reserved) }
    }

    /// How large the file system of `path` is, and how much is left of it.
    public static func space(at path: String) throws(SystemError) -> Space {
        var status = statvfs()
        try system("statvfs", path) { statvfs(path, &status) }
        let block = UInt64(status.f_frsize)
        let (free, available) = (UInt64(status.f_bfree) * block, UInt64(status.f_bavail) * block)
        var space = Space(
            total: UInt64(status.f_blocks) * block, free: available, reserved: free - min(free, available))
        space.usedInodes = UInt64(status.f_files - min(status.f_files, status.f_ffree))
        space.freeInodes = space.usedInodes == 0 ? 0 : UInt64(status.f_favail)
        return space
    }

    /// The directory that holds `path`: "." when there is no slash.
    public static func directory(of path: String) -> String {
        guard let slash = path.lastIndex(of: "/") else { return "." }
        return slash == path.startIndex ? "/" : String(path[..<slash])
    }

    /// Writes and flushes a file of exactly this mode.
    private static func write(_ bytes: [UInt8], to path: String, mode: UInt32) throws(SystemError) {
        let flags = O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW
        let fd = try system("open", path) { open(path, flags, mode) }
        defer { close(fd) }
        try system("fchmod", path) { fchmod(fd, mode) }
        try writeFully(bytes[...], to: fd, path)
        try system("fsync", path) { fsync(fd) }
    }

    /// Writes everything or throws; `path` is for the error.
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

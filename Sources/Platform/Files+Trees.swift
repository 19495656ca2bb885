internal import CLinux
internal import Glibc

/// Links, trees, and parts of files.
extension Files {
    /// Writes a text file durably unless it holds this text already.
    ///
    /// - Returns: whether it was written.
    @discardableResult
    public static func replaceIfDifferent(_ path: String, _ text: String) throws(SystemError) -> Bool {
        if let old = try? readText(path), old == text { return false }
        try replaceDurably(path, Array(text.utf8))
        return true
    }

    /// Rewrites somebody's file durably. It keeps its mode, and a link stays one where the file behind it can
    /// be replaced.
    public static func rewrite(_ path: String, _ bytes: [UInt8]) throws(SystemError) {
        var file = path
        if let resolved = realpath(path, nil) {
            defer { free(resolved) }
            let behind = String(cString: resolved)
            if access(directory(of: behind), W_OK) == 0 { file = behind }
        }
        try replaceDurably(file, bytes, mode: try mode(of: path) | 0o600)
    }

    /// Replaces a small file in one step for all who read it in this boot; not flushed.
    public static func replace(_ path: String, _ text: String) throws(SystemError) {
        let temporary = path + ".new"
        if exists(temporary) { try system("unlink", temporary) { unlink(temporary) } }
        try overwrite(temporary, Array(text.utf8))
        try system("rename", "\(temporary) to \(path)") { rename(temporary, path) }
    }

    /// Reads bytes from the middle of a file; fewer where the file ends earlier.
    public static func read(_ path: String, at offset: UInt64, count: Int) throws(SystemError) -> [UInt8] {
        let fd = try system("open", path) { open(path, O_RDONLY | O_CLOEXEC) }
        defer { close(fd) }
        let bytes = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: count)
        defer { bytes.deallocate() }
        let got = try system("pread", path) { pread(fd, bytes.baseAddress, count, off_t(offset)) }
        return Array(bytes[..<got])
    }

    /// Changes some bytes in the middle of a file, durably.
    public static func overwrite(_ path: String, at offset: UInt64, with bytes: [UInt8]) throws(SystemError) {
        let fd = try system("open", path) { open(path, O_WRONLY | O_CLOEXEC) }
        defer { close(fd) }
        _ = try system("pwrite", path) { pwrite(fd, bytes, bytes.count, off_t(offset)) }
        try system("fsync", path) { fsync(fd) }
    }

    /// Copies a file, flushed when this returns; the new name is not.
    public static func copyDurably(_ source: String, to target: String) throws(SystemError) {
        let from = try system("open", source) { open(source, O_RDONLY | O_CLOEXEC) }
        defer { close(from) }
        let to = try system("open", target) { open(target, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600) }
        defer { close(to) }
        var buffer = [UInt8](repeating: 0, count: 1 << 20)
        while true {
            let count = try system("read", source) { Glibc.read(from, &buffer, buffer.count) }
            if count == 0 { break }
            try writeFully(buffer[..<count], to: to, target)
        }
        try system("fsync", target) { fsync(to) }
    }

    /// The names in a directory; none when there is no such directory.
    ///
    /// - Throws: for one that can't be read, which must not be taken for an empty one.
    public static func listIfPresent(_ path: String) throws(SystemError) -> [String] {
        do { return try list(path) } catch {
            if error.code == ENOENT || error.code == ENOTDIR { return [] }
            throw error
        }
    }

    /// Whether certainly nothing is there. Without permission, or on a failing disk, nobody knows.
    public static func isMissing(_ path: String) -> Bool {
        var status = stat()
        return lstat(path, &status) != 0 && (errno == ENOENT || errno == ENOTDIR)
    }

    /// Creates a hard link.
    public static func link(_ path: String, to name: String) throws(SystemError) {
        try system("link", "\(path) to \(name)") { Glibc.link(path, name) }
    }

    /// Where a symbolic link leads; nil when it is no link.
    public static func target(of link: String) -> String? {
        var bytes = [CChar](repeating: 0, count: 4096)
        let length = readlink(link, &bytes, bytes.count)
        guard length > 0 else { return nil }
        return String(decoding: bytes[..<length].map(UInt8.init(bitPattern:)), as: UTF8.self)
    }

    /// Makes a symbolic link, or lets one lead elsewhere, in one durable step.
    public static func replaceLink(_ link: String, to target: String) throws(SystemError) {
        let temporary = link + ".matriarch"
        unlink(temporary)
        try system("symlink", temporary) { symlink(target, temporary) }
        try renameDurably(temporary, to: link)
    }

    /// `S_IFREG`, `S_IFLNK` and so on; nil when nothing is there.
    public static func kind(of path: String) -> UInt32? {
        var status = stat()
        return lstat(path, &status) == 0 ? status.st_mode & S_IFMT : nil
    }

    /// The permissions of what a path leads to.
    public static func mode(of path: String) throws(SystemError) -> UInt32 {
        var status = stat()
        try system("stat", path) { stat(path, &status) }
        return status.st_mode & 0o777
    }

    public static func size(of path: String) -> UInt64? {
        var status = stat()
        return stat(path, &status) == 0 ? UInt64(status.st_size) : nil
    }

    /// Whether two paths lead to the same file or directory.
    public static func isSame(_ one: String, _ other: String) -> Bool {
        var (left, right) = (stat(), stat())
        return stat(one, &left) == 0 && stat(other, &right) == 0
            && (left.st_dev, left.st_ino) == (right.st_dev, right.st_ino)
    }

    /// Makes a directory and those above it that are missing, durably.
    public static func makeDirectories(_ path: String, mode: UInt32) throws(SystemError) {
        if isDirectory(path) { return }
        try makeDirectories(directory(of: path), mode: mode)
        try makeDirectory(path, mode: mode)
        try syncDirectory(directory(of: path))
    }

    /// The path itself, or with the first number behind it that makes it new.
    public static func unusedName(_ path: String) -> String {
        var (name, number) = (path, 1)
        while exists(name) {
            number += 1
            name = "\(path).\(number)"
        }
        return name
    }

    /// Renames a directory within its parent, durably.
    public static func renameDurably(_ old: String, to new: String) throws(SystemError) {
        try system("rename", "\(old) to \(new)") { rename(old, new) }
        try syncDirectory(directory(of: new))
    }

    /// Whether something is mounted at `path` itself, which can then be neither renamed nor removed.
    ///
    /// By the kernel's list: what is mounted from the same disk has the same device number.
    public static func isMountPoint(_ path: String) -> Bool {
        guard let parent = realpath(directory(of: path), nil) else { return false }
        defer { free(parent) }
        let name = path.split(separator: "/").last ?? ""
        let above = String(cString: parent)
        let target = "\(above == "/" ? "" : above)/\(name)"
            .replacing(scalar: "\\", with: "\\134").replacing(scalar: " ", with: "\\040")
        let mounts = (try? readText("/proc/self/mountinfo", limit: 16 << 20)) ?? ""
        return mounts.split(separator: "\n").contains { line in
            let fields = line.split(separator: " ")
            return fields.count > 4 && fields[4] == target
        }
    }

    /// Removes a directory with all that is in it. One that is not there is no error.
    public static func removeTree(_ path: String) throws {
        if !exists(path) { return }
        // An hour is enough for any number of files; a hung disk must not hold the worker for ever.
        let (exit, _, error) = try ChildProcess.run(
            "/bin/rm", ["-rf", "--one-file-system", path], until: .after(.seconds(3600)))
        guard exit.isSuccess else { throw Failure("removing \(path): \(exit): \(error)") }
        try syncDirectory(directory(of: path))
    }

    /// The metadata that shows whether a file was replaced or changed since it was last checked.
    public struct Stamp: Hashable, Sendable {
        public var inode: UInt
        public var seconds: Int
        public var nanoseconds: Int
        /// The inode's last change, which a new owner or mode is too.
        public var changed: Int
    }

    public static func stamp(_ path: String) -> Stamp? {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        return Stamp(
            inode: status.st_ino, seconds: status.st_mtim.tv_sec, nanoseconds: status.st_mtim.tv_nsec,
            changed: status.st_ctim.tv_sec * 1_000_000_000 + status.st_ctim.tv_nsec)
    }
}

internal import CLinux
internal import Glibc

/// File operations for links, directory trees, file metadata and parts of files. "Durably" means that the
/// change is flushed to disk before the function returns.
extension Files {
    /// Durably replaces a file's content with `text`, unless the file already contains exactly that text.
    ///
    /// - Returns: Whether the file was written.
    @discardableResult
    public static func replaceIfDifferent(_ path: String, _ text: String) throws(SystemError) -> Bool {
        if let old = try? readText(path), old == text { return false }
        try replaceDurably(path, Array(text.utf8))
        return true
    }

    /// Durably replaces the content of an existing file that Matriarch did not create. The file keeps its
    /// permissions, and is made readable and writable by its owner.
    ///
    /// If `path` is a symbolic link and the directory of its target is writable, the target is replaced and
    /// the link is kept. Otherwise the link is replaced by a regular file.
    public static func rewrite(_ path: String, _ bytes: [UInt8]) throws(SystemError) {
        let file = resolved(path).flatMap { access(directory(of: $0), W_OK) == 0 ? $0 : nil } ?? path
        try replaceDurably(file, bytes, mode: try mode(of: path) | 0o600)
    }

    /// Returns the absolute path without symbolic links, or nil if the file does not exist.
    public static func resolved(_ path: String) -> String? {
        guard let resolved = realpath(path, nil) else { return nil }
        defer { free(resolved) }
        return String(cString: resolved)
    }

    /// Replaces a small file atomically, so that readers see either the old or the new content. The change is
    /// not flushed to disk, so it may not survive a crash of the machine.
    public static func replace(_ path: String, _ text: String) throws(SystemError) {
        let temporary = path + ".new"
        if exists(temporary) { try system("unlink", temporary) { unlink(temporary) } }
        try overwrite(temporary, Array(text.utf8))
        try system("rename", "\(temporary) to \(path)") { rename(temporary, path) }
    }

    /// Reads `count` bytes of a file, starting at `offset`. Returns fewer bytes if the file ends earlier.
    public static func read(_ path: String, at offset: UInt64, count: Int) throws(SystemError) -> [UInt8] {
        let fd = try system("open", path) { open(path, O_RDONLY | O_CLOEXEC) }
        defer { close(fd) }
        let bytes = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: count)
        defer { bytes.deallocate() }
        var got = 0
        while got < count {
            let more = try system("pread", path) {
                pread(fd, bytes.baseAddress.map { $0 + got }, count - got, off_t(offset) + got)
            }
            if more == 0 { break }
            got += more
        }
        return Array(bytes[..<got])
    }

    /// Overwrites part of an existing file, starting at `offset`, and flushes the file to disk.
    public static func overwrite(_ path: String, at offset: UInt64, with bytes: [UInt8]) throws(SystemError) {
        let fd = try system("open", path) { open(path, O_WRONLY | O_CLOEXEC) }
        defer { close(fd) }
        try system("lseek", path) { lseek(fd, off_t(offset), SEEK_SET) }
        try writeFully(bytes[...], to: fd, path)
        try system("fsync", path) { fsync(fd) }
    }

    /// Copies a file, and flushes the copy's content to disk. The directory that contains the copy is not
    /// flushed.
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

    /// Creates `name` as a hard link to the existing file `path`.
    public static func link(_ path: String, to name: String) throws(SystemError) {
        try system("link", "\(path) to \(name)") { Glibc.link(path, name) }
    }

    /// Returns the target of a symbolic link, or nil if `link` is not a readable symbolic link.
    public static func target(of link: String) -> String? {
        var bytes = [CChar](repeating: 0, count: 4096)
        let length = readlink(link, &bytes, bytes.count)
        guard length > 0 else { return nil }
        return String(decoding: bytes[..<length].map(UInt8.init(bitPattern:)), as: UTF8.self)
    }

    /// Creates a symbolic link, or changes the target of an existing link. The change is atomic and is
    /// flushed to disk.
    public static func replaceLink(_ link: String, to target: String) throws(SystemError) {
        let temporary = link + ".matriarch"
        unlink(temporary)
        try system("symlink", temporary) { symlink(target, temporary) }
        try renameDurably(temporary, to: link)
    }

    /// Returns the file type of `path`, such as `S_IFREG` or `S_IFLNK`, without following a symbolic link.
    /// Returns nil if the path does not exist or cannot be accessed.
    public static func kind(of path: String) -> UInt32? {
        var status = stat()
        return lstat(path, &status) == 0 ? status.st_mode & S_IFMT : nil
    }

    /// Returns the permission bits of a file or directory, following symbolic links.
    public static func mode(of path: String) throws(SystemError) -> UInt32 {
        var status = stat()
        try system("stat", path) { stat(path, &status) }
        return status.st_mode & 0o777
    }

    public static func size(of path: String) -> UInt64? {
        var status = stat()
        return stat(path, &status) == 0 ? UInt64(status.st_size) : nil
    }

    /// Returns whether two paths refer to the same file or directory, by comparing device and inode numbers.
    public static func isSame(_ one: String, _ other: String) -> Bool {
        var (left, right) = (stat(), stat())
        return stat(one, &left) == 0 && stat(other, &right) == 0
            && (left.st_dev, left.st_ino) == (right.st_dev, right.st_ino)
    }

    /// Creates a directory and any missing parent directories, and flushes the new entries to disk.
    public static func makeDirectories(_ path: String, mode: UInt32) throws(SystemError) {
        if isDirectory(path) { return }
        try makeDirectories(directory(of: path), mode: mode)
        try makeDirectory(path, mode: mode)
        try syncDirectory(directory(of: path))
    }

    /// Returns `path` if no such file exists. Otherwise returns the first of "path.2", "path.3" and so on
    /// that does not exist.
    public static func unusedName(_ path: String) throws(SystemError) -> String {
        var (name, number) = (path, 1)
        while try isPresent(name) {
            number += 1
            name = "\(path).\(number)"
        }
        return name
    }

    /// Renames a file or directory within its parent directory, and flushes the parent directory to disk.
    public static func renameDurably(_ old: String, to new: String) throws(SystemError) {
        try system("rename", "\(old) to \(new)") { rename(old, new) }
        try syncDirectory(directory(of: new))
    }

    /// Returns whether `path` is a mount point. A mount point can be neither renamed nor removed.
    ///
    /// This function reads the kernel's list of mounts. Comparing device numbers would miss a bind mount from
    /// the same file system.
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

    /// Removes a directory and everything in it. Does nothing if the directory does not exist.
    public static func removeTree(_ path: String) throws {
        guard try isPresent(path) else { return }
        // The timeout keeps a hung disk from blocking the worker thread forever. An hour is enough to remove
        // any number of files.
        let (exit, _, error) = try ChildProcess.run(
            "/bin/rm", ["-rf", "--one-file-system", path], until: .after(.seconds(3600)))
        guard exit.isSuccess else { throw Failure("removing \(path): \(exit): \(error)") }
        try syncDirectory(directory(of: path))
    }

    /// The metadata that shows whether a file was replaced or changed since it was last checked.
    public struct FileVersionStamp: Hashable, Sendable {
        public var inode: UInt
        public var seconds: Int
        public var nanoseconds: Int
        /// The inode's change time (ctime), in nanoseconds since 1970. It also changes when the file gets a
        /// new owner or mode.
        public var changed: Int
    }

    public static func stamp(_ path: String) -> FileVersionStamp? {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        return FileVersionStamp(
            inode: status.st_ino, seconds: status.st_mtim.tv_sec, nanoseconds: status.st_mtim.tv_nsec,
            changed: status.st_ctim.tv_sec * 1_000_000_000 + status.st_ctim.tv_nsec)
    }
}

internal import CLinux
internal import Glibc

/// Questions about files that tell a missing file from a failure to look (docs/internals/deletions.md). Code
/// that changes or judges WAL, data or state asks these. `exists`, `isDirectory` and the like answer "no"
/// after an error.
extension Files {
    /// Returns whether a file of any type exists at `path`.
    public static func isPresent(_ path: String) throws(SystemError) -> Bool {
        try kindIfPresent(path) != nil
    }

    /// Returns whether `path` definitely does not exist. Returns false if that cannot be determined, for
    /// example because of missing permissions or an I/O error.
    public static func isMissing(_ path: String) -> Bool {
        do { return try !isPresent(path) } catch { return false }
    }

    /// Returns the file type, such as `S_IFREG` or `S_IFLNK`, or nil if there is no such file.
    public static func kindIfPresent(_ path: String) throws(SystemError) -> UInt32? {
        var status = stat()
        return try ifPresent { () throws(SystemError) in
            try system("lstat", path) { lstat(path, &status) }
            return status.st_mode & S_IFMT
        }
    }

    /// Returns whether `path` is a directory, or a symbolic link to one.
    public static func leadsToDirectory(_ path: String) throws(SystemError) -> Bool {
        try followed(path).map { $0.st_mode & S_IFMT == S_IFDIR } ?? false
    }

    /// Returns whether both paths exist, and lead to the same file or directory.
    public static func leadToSameFile(_ one: String, _ other: String) throws(SystemError) -> Bool {
        guard let left = try followed(one), let right = try followed(other) else { return false }
        return (left.st_dev, left.st_ino) == (right.st_dev, right.st_ino)
    }

    /// Returns the target of a symbolic link, or nil if `path` is missing or is no link.
    public static func targetIfLink(_ path: String) throws(SystemError) -> String? {
        guard try kindIfPresent(path) == S_IFLNK else { return nil }
        var bytes = [UInt8](repeating: 0, count: 4096)
        let length = try system("readlink", path) { readlink(path, &bytes, 4096) }
        return String(decoding: bytes[..<length], as: UTF8.self)
    }

    /// Returns the names of the entries in a directory, or an empty array if the directory does not exist.
    public static func listIfPresent(_ path: String) throws(SystemError) -> [String] {
        try ifPresent { () throws(SystemError) in try list(path) } ?? []
    }

    /// Returns the content of a small text file, or nil if the file does not exist.
    public static func readTextIfPresent(_ path: String, limit: Int = 1 << 20) throws(SystemError) -> String?
    {
        try ifPresent { () throws(SystemError) in try readText(path, limit: limit) }
    }

    /// Returns the result of `read`, or nil if the file that it reads does not exist. Every other error is
    /// thrown.
    public static func ifPresent<Value>(_ read: () throws(SystemError) -> Value) throws(SystemError) -> Value?
    {
        do { return try read() } catch {
            if error.code == ENOENT || error.code == ENOTDIR { return nil }
            throw error
        }
    }

    private static func followed(_ path: String) throws(SystemError) -> stat? {
        var status = stat()
        return try ifPresent { () throws(SystemError) in
            try system("stat", path) { stat(path, &status) }
            return status
        }
    }
}

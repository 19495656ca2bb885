internal import Glibc
internal import Platform

/// A file that records the library versions with which this machine last passed the readiness check
/// `collations`. That check tests whether the machine's collations behave as the existing indexes require.
///
/// The check needs a running Postgres, and is paused during a failover. Without this file, a member that has
/// just booted into a new operating system would look like a good failover candidate until its first check.
struct CollationCheckFile {
    let instance: PostgresInstance

    private static let failed = "failed\n"

    /// The version of the C library. `gnu_get_libc_version` is looked up with `dlsym`, because Swift's Glibc
    /// module does not declare it.
    private static let libcVersion: String = {
        typealias Version = @convention(c) () -> UnsafePointer<CChar>
        return dlsym(nil, "gnu_get_libc_version").map {
            String(cString: unsafeBitCast($0, to: Version.self)())
        }
            ?? "unknown"
    }()

    /// A fingerprint of the software that implements collations on this machine. It changes when the C
    /// library, the locale archive or the `postgres` binary changes. The binary is included because it
    /// determines which ICU library is used.
    var libraries: String {
        let files = [instance.program("postgres"), "/usr/lib/locale/locale-archive"].map { path in
            Files.stamp(path).map { "\($0.inode)/\($0.seconds)" } ?? "-"
        }
        return ([Self.libcVersion] + files).joined(separator: " ") + "\n"
    }

    /// Whether the last collation check failed, or ran with other libraries than those installed now.
    ///
    /// The value is false if the file does not exist, because a machine that was never checked has no known
    /// problem. The value is true if the file can't be read, because the file may record a failure.
    var isOutdated: Bool {
        guard let file = instance.collationFile, Files.exists(file) else { return false }
        return (try? Files.readText(file)) != libraries
    }

    /// Stores the result of a collation check in the file.
    ///
    /// - Parameter libraries: The fingerprint of the libraries with which the check passed, or nil if the
    ///   check failed.
    func remember(passedWith libraries: String?) throws(SystemError) {
        let text = libraries ?? Self.failed
        guard let file = instance.collationFile, (try? Files.readText(file)) != text else { return }
        try Files.replaceDurably(file, Array(text.utf8))
    }
}

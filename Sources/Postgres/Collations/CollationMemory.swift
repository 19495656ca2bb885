internal import Glibc
internal import Platform

/// A file that says with which libraries this machine last passed the check `collations`.
///
/// The check needs a running Postgres, and rests during a failover. Without this file, a member that has just
/// booted into a new operating system would look as good as any other until its first check.
struct CollationMemory {
    let instance: PostgresInstance

    private static let failed = "failed\n"

    /// The function is looked up by name, because Swift's Glibc does not declare it.
    private static let libcVersion: String = {
        typealias Version = @convention(c) () -> UnsafePointer<CChar>
        return dlsym(nil, "gnu_get_libc_version").map {
            String(cString: unsafeBitCast($0, to: Version.self)())
        }
            ?? "unknown"
    }()

    /// This text changes with the C library, its locales, and the server program, which determines the ICU.
    var libraries: String {
        let files = [instance.program("postgres"), "/usr/lib/locale/locale-archive"].map { path in
            Files.stamp(path).map { "\($0.inode)/\($0.seconds)" } ?? "-"
        }
        return ([Self.libcVersion] + files).joined(separator: " ") + "\n"
    }

    /// False on a machine that has never been checked: nothing is known against it. A file that can't
    /// be read may record a failure, so it counts as outdated.
    var isOutdated: Bool {
        guard let file = instance.collationFile, Files.exists(file) else { return false }
        return (try? Files.readText(file)) != libraries
    }

    /// - Parameter libraries: those with which the check has passed; nil when it has failed.
    func remember(passedWith libraries: String?) throws(SystemError) {
        let text = libraries ?? Self.failed
        guard let file = instance.collationFile, (try? Files.readText(file)) != text else { return }
        try Files.replaceDurably(file, Array(text.utf8))
    }
}

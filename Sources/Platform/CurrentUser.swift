internal import Glibc

/// The operating system user that this process runs as. Postgres runs as the same user.
public enum CurrentUser {
    public static var uid: UInt32 { geteuid() }

    public static var name: String {
        var entry = passwd()
        var buffer = [CChar](repeating: 0, count: 16 * 1024)
        var found: UnsafeMutablePointer<passwd>?
        guard getpwuid_r(geteuid(), &entry, &buffer, buffer.count, &found) == 0, found != nil else {
            return String(geteuid())
        }
        return String(cString: entry.pw_name)
    }

    public static func name(of uid: UInt32) -> String {
        guard let entry = getpwuid(uid) else { return "user \(uid)" }
        return String(cString: entry.pointee.pw_name)
    }
}

internal import Glibc

/// The unprivileged operating system user that a root process switches to before it works on the cluster's
/// files.
public struct ServiceUser {
    public let uid: UInt32
    public let gid: UInt32

    public init(_ owner: (uid: UInt32, gid: UInt32)) { (uid, gid) = owner }

    /// Looks up the user's primary group in the password database. Returns nil if the database has no user
    /// with this `uid`.
    public init?(uid: UInt32) {
        guard let entry = getpwuid(uid)?.pointee else { return nil }
        (self.uid, gid) = (uid, entry.pw_gid)
    }

    /// Returns a command line that runs the command `words` as this user, by means of `setpriv`.
    public func running(_ words: [String]) -> [String] {
        ["/usr/bin/setpriv", "--reuid=\(uid)", "--regid=\(gid)", "--init-groups", "--"] + words
    }

    /// Sets HOME to this user's home directory, because libpq looks for .pgpass in that directory.
    public func exportHome() { if let home = getpwuid(uid)?.pointee.pw_dir { setenv("HOME", home, 1) } }

    private func takeGroups() throws(SystemError) {
        try system("initgroups") {
            getpwuid(uid).map { initgroups($0.pointee.pw_name, gid) } ?? setgroups(0, nil)
        }
    }

    /// Switches the current process from root to this user. Programs that the process starts afterwards
    /// cannot regain root privileges.
    ///
    /// - Parameter mayReturn: Whether the process itself keeps the ability to regain root privileges with
    ///   `asRoot`.
    public func become(mayReturn: Bool = false) throws(SystemError) {
        try takeGroups()
        try system("setgid") { setgid(gid) }
        guard mayReturn else { return _ = try system("setuid") { setuid(uid) } }
        try system("setreuid") { setreuid(uid, 0) }
        try system("seteuid") { seteuid(uid) }
    }

    public func asRoot<Value>(_ work: () throws -> Value) throws -> Value {
        try system("seteuid") { seteuid(0) }
        defer { if seteuid(uid) != 0 { fatalError("cannot drop root privileges") } }
        return try work()
    }

    /// Runs `work` with this user's privileges, and then switches back to root. The process must be running
    /// as root. The switch affects all threads of the process while `work` runs.
    public func withRights<Value>(_ work: () throws -> Value) throws -> Value {
        var groups = [gid_t](repeating: 0, count: Int(max(0, getgroups(0, nil))))
        let (count, group) = (getgroups(Int32(groups.count), &groups), getegid())
        defer {
            if seteuid(0) != 0 || setegid(group) != 0 || setgroups(Int(max(0, count)), groups) != 0 {
                Log.warning(
                    "this process cannot regain root privileges after acting as the user with ID \(uid), "
                        + "so its next steps may fail for lack of permission")
            }
        }
        try takeGroups()
        try system("setegid") { setegid(gid) }
        try system("seteuid") { seteuid(uid) }
        return try work()
    }
}

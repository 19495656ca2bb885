internal import Glibc

/// The system user whose rights root takes for work on the cluster's files.
public struct ServiceUser {
    public let uid: UInt32
    public let gid: UInt32

    public init(_ owner: (uid: UInt32, gid: UInt32)) { (uid, gid) = owner }

    /// With the group that the password file names; nil when that lacks the user.
    public init?(uid: UInt32) {
        guard let entry = getpwuid(uid)?.pointee else { return nil }
        (self.uid, gid) = (uid, entry.pw_gid)
    }

    /// The words that run a program as this user.
    public func running(_ words: [String]) -> [String] {
        ["/usr/bin/setpriv", "--reuid=\(uid)", "--regid=\(gid)", "--init-groups", "--"] + words
    }

    /// libpq looks for .pgpass there.
    public func exportHome() { if let home = getpwuid(uid)?.pointee.pw_dir { setenv("HOME", home, 1) } }

    private func takeGroups() throws(SystemError) {
        try system("initgroups") {
            getpwuid(uid).map { initgroups($0.pointee.pw_name, gid) } ?? setgroups(0, nil)
        }
    }

    /// Makes root's process this user's. Programs that it starts can't become root again.
    ///
    /// - Parameter mayReturn: whether `asRoot` is possible afterwards.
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

    /// Has root do something with this user's rights. That changes the rights of all threads meanwhile.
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

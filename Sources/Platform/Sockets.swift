internal import CLinux
internal import Glibc

/// Sockets as plain descriptors: always non-blocking, close-on-exec, and owned (closed) by the caller.
public enum Sockets {
    public enum Kind: Sendable {
        case stream
        /// Packets with boundaries, in order; unix sockets only.
        case packets

        fileprivate var type: Int32 {
            let kind = self == .stream ? SOCK_STREAM : SOCK_SEQPACKET
            return Int32(kind.rawValue) | Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        }
    }

    /// What a non-blocking read or write came to.
    public enum Transfer: Equatable, Sendable {
        case bytes(Int)
        case wouldBlock
        /// The other side has closed (reading), or nobody reads any more (writing).
        case closed
    }

    public static let backlog: Int32 = 128

    // MARK: Making

    /// Listens. A unix socket is made with `mode`, in place of a stale one: the caller holds the lock that
    /// says so.
    ///
    /// An IPv6 wildcard takes IPv6 only, so that "*" listens twice, once for each family.
    public static func listen(
        on address: SocketAddress, kind: Kind = .stream, mode: UInt32 = 0o600
    ) throws(SystemError) -> Int32 {
        let fd = try make(address, kind)
        try closingOnFailure(fd) { () throws(SystemError) in
            if case .unix(let path) = address {
                unlink(path)
            } else {
                try set(fd, SOL_SOCKET, SO_REUSEADDR, 1)
                if case .ipv6 = address { try set(fd, Int32(IPPROTO_IPV6), IPV6_V6ONLY, 1) }
            }
            try system("bind", "\(address)") { address.withSockaddr { bind(fd, $0, $1) } }
            if case .unix(let path) = address { try system("chmod", path) { chmod(path, mode) } }
            try system("listen", "\(address)") { Glibc.listen(fd, backlog) }
        }
        return fd
    }

    /// Begins to connect. The descriptor becomes writable when that is done; `connectionError` says how it
    /// ended.
    ///
    /// - Parameter source: the local address to come from; nil lets the kernel choose.
    public static func connect(
        to address: SocketAddress, kind: Kind = .stream, from source: SocketAddress? = nil
    ) throws(SystemError) -> Int32 {
        let fd = try make(address, kind)
        try closingOnFailure(fd) { () throws(SystemError) in
            if let source {
                try set(fd, Int32(IPPROTO_IP), bindAddressNoPort, 1)
                try system("bind", "\(source)") { source.withSockaddr { bind(fd, $0, $1) } }
            }
            let result = address.withSockaddr { Glibc.connect(fd, $0, $1) }
            let code = errno
            if result != 0, code != EINPROGRESS, code != EINTR {
                throw SystemError(call: "connect", code: code, detail: "\(address)")
            }
        }
        return fd
    }

    /// Two connected stream sockets.
    public static func pair() throws(SystemError) -> (Int32, Int32) {
        var ends: [Int32] = [-1, -1]
        try system("socketpair") { socketpair(AF_UNIX, Kind.stream.type, 0, &ends) }
        return (ends[0], ends[1])
    }

    /// Linux's `IP_BIND_ADDRESS_NO_PORT`. Without it `bind` searches for a port that no connection to any
    /// server has, nor one in TIME_WAIT, and a busy source runs out of ports.
    private static let bindAddressNoPort: Int32 = 24

    /// Begins to connect a socket whose reads and writes block, each for at most `timeout`. The first of them
    /// says how the connection ended.
    public static func connectBlocking(to address: SocketAddress, timeout: Duration) throws(SystemError)
        -> Int32
    {
        let fd = try connect(to: address)
        var limit = timeval(tv_sec: Int(timeout.wholeSeconds), tv_usec: 0)
        try closingOnFailure(fd) { () throws(SystemError) in
            try system("fcntl") { fcntl(fd, F_SETFL, 0) }
            for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
                try system("setsockopt") {
                    setsockopt(fd, SOL_SOCKET, option, &limit, socklen_t(MemoryLayout<timeval>.size))
                }
            }
        }
        return fd
    }

    /// Takes one waiting connection; nil when none waits (or the one that did has gone again).
    ///
    /// - Throws: on lack of descriptors or memory, which passes: the caller should wait a moment, not spin.
    public static func accept(_ listener: Int32) throws(SystemError) -> (fd: Int32, peer: SocketAddress?)? {
        let (fd, peer) = SocketAddress.received { clinux_accept(listener, $0, $1) }
        if fd >= 0 {
            if case .unix = peer { return (fd, peer) }
            // A connection that ended already has no options; reading it tells.
            try? set(fd, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
            return (fd, peer)
        }
        switch errno {
        case EMFILE, ENFILE, ENOBUFS, ENOMEM, EBADF, EINVAL, ENOTSOCK, EOPNOTSUPP:
            throw SystemError(call: "accept", code: errno)
        default:
            return nil
        }
    }

    /// Whether something listens on a unix socket; one that is too busy to answer does.
    public static func answers(_ path: String) -> Bool {
        do {
            close(try connect(to: .unix(path)))
            return true
        } catch { return error.code != ENOENT && error.code != ECONNREFUSED }
    }

    /// The process that listens on a Unix socket for packets; nil when none does.
    public static func listener(at path: String) -> Int32? {
        guard let socket = try? connect(to: .unix(path), kind: .packets) else { return nil }
        defer { close(socket) }
        return (try? peerCredentials(socket).pid).flatMap { $0 > 0 ? $0 : nil }
    }

    /// How a connect ended: nil when it is established.
    public static func connectionError(_ fd: Int32, to address: SocketAddress? = nil) -> SystemError? {
        var code: Int32 = 0
        var length = socklen_t(MemoryLayout<Int32>.size)
        if getsockopt(fd, SOL_SOCKET, SO_ERROR, &code, &length) != 0 { code = errno }
        return code == 0
            ? nil : SystemError(call: "connect", code: code, detail: address.map { "\($0)" } ?? "")
    }

    // MARK: Options

    /// Keepalive probes: an idle connection to a machine that is gone fails after about `seconds`. A
    /// peer that lives but does not read is left in peace.
    public static func setKeepalive(_ fd: Int32, seconds: Int32) throws(SystemError) {
        try set(fd, SOL_SOCKET, SO_KEEPALIVE, 1)
        // The probes span most of that time, since an outage that covers them all ends the connection.
        let (count, interval): (Int32, Int32) = (5, max(1, seconds / 6))
        try set(fd, Int32(IPPROTO_TCP), TCP_KEEPIDLE, max(1, seconds - count * interval))
        try set(fd, Int32(IPPROTO_TCP), TCP_KEEPINTVL, interval)
        try set(fd, Int32(IPPROTO_TCP), TCP_KEEPCNT, count)
    }

    /// Whether the other machine has not answered for about `seconds` although there is something to say.
    /// Keepalive does not ask then. One that lives and does not read answers that it has no room.
    public static func isUnanswered(_ fd: Int32, seconds: Int32) -> Bool {
        // TCP repeats after 200 ms, and doubles its wait each time.
        clinux_is_unanswered(fd, UInt32(log2(Double(seconds) * 5 + 1)))
    }

    /// Who is at the other end of a unix socket, as the kernel saw it when the connection was made.
    public static func peerCredentials(_ fd: Int32) throws(SystemError) -> (pid: Int32, uid: UInt32) {
        var pid: pid_t = 0
        var uid: uid_t = 0
        try system("getsockopt SO_PEERCRED") { clinux_peer_credentials(fd, &pid, &uid) }
        return (pid, uid)
    }

    public static func localAddress(_ fd: Int32) -> SocketAddress? {
        SocketAddress.received { getsockname(fd, $0, $1) }.address
    }

    public static func peerAddress(_ fd: Int32) -> SocketAddress? {
        SocketAddress.received { getpeername(fd, $0, $1) }.address
    }

    /// The first address of this machine that others may reach: not loopback, not link-local, IPv4 before
    /// IPv6.
    public static func firstOutsideAddress() -> SocketAddress? {
        var list: UnsafeMutablePointer<ifaddrs>?
        guard getifaddrs(&list) == 0 else { return nil }
        defer { freeifaddrs(list) }
        var found: [SocketAddress] = []
        var entry = list
        while let current = entry?.pointee {
            entry = current.ifa_next
            guard current.ifa_flags & UInt32(IFF_UP) != 0, let pointer = current.ifa_addr else { continue }
            guard let address = SocketAddress(at: pointer), !address.isLoopback else { continue }
            if case .ipv6(let bytes, _, _) = address, bytes[0] == 0xFE, bytes[1] & 0xC0 == 0x80 { continue }
            found.append(address)
        }
        return found.first { $0.family == AF_INET } ?? found.first
    }

    // MARK: Moving bytes

    /// Reads into `buffer` what is there.
    public static func read(_ fd: Int32, into buffer: UnsafeMutableRawBufferPointer) throws(SystemError)
        -> Transfer
    {
        try transfer("read") { recv(fd, buffer.baseAddress, buffer.count, 0) }
    }

    /// Writes as much of `bytes` as fits. A peer that is gone is `.closed`, never a signal.
    public static func write(_ fd: Int32, _ bytes: UnsafeRawBufferPointer) throws(SystemError) -> Transfer {
        if bytes.isEmpty { return .bytes(0) }
        return try transfer("write") { send(fd, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL)) }
    }

    /// Writes as much of `bytes` as fits.
    public static func write(_ fd: Int32, _ bytes: some Collection<UInt8>) throws(SystemError) -> Transfer {
        let copy = Array(bytes)
        return try transfer("write") {
            copy.withUnsafeBytes { send(fd, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
        }
    }

    /// Ends our direction of the stream; the peer reads end of file after what was written.
    public static func shutdownWriting(_ fd: Int32) { _ = shutdown(fd, Int32(SHUT_WR)) }

    private static func transfer(_ call: String, _ body: () -> Int) throws(SystemError) -> Transfer {
        while true {
            let count = body()
            if count > 0 { return .bytes(count) }
            if count == 0 { return .closed }
            switch errno {
            case EINTR: continue
            case EAGAIN: return .wouldBlock
            case EPIPE, ECONNRESET: return .closed
            default: throw SystemError(call: call, code: errno)
            }
        }
    }

    private static func make(_ address: SocketAddress, _ kind: Kind) throws(SystemError) -> Int32 {
        if case .unix(let path) = address, path.utf8.count > SocketAddress.unixPathLimit {
            let rule = "\(path): a socket's path may have at most \(SocketAddress.unixPathLimit) bytes"
            throw SystemError(call: "socket", code: ENAMETOOLONG, detail: rule)
        }
        let fd = try system("socket", "\(address)") { socket(address.family, kind.type, 0) }
        if case .unix = address { return fd }
        try closingOnFailure(fd) { () throws(SystemError) in
            try set(fd, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
        }
        return fd
    }

    /// Sets an option whose value is a number.
    public static func set(_ fd: Int32, _ level: Int32, _ option: Int32, _ value: Int32) throws(SystemError) {
        var value = value
        try system("setsockopt", "option \(option)") {
            setsockopt(fd, level, option, &value, socklen_t(MemoryLayout<Int32>.size))
        }
    }
}

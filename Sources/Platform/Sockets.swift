internal import CLinux
internal import Glibc

/// Functions that create and use sockets as plain file descriptors. Every socket is close-on-exec, and is
/// non-blocking unless it comes from `connectBlocking`. The caller is responsible for closing the socket.
public enum Sockets {
    public enum Kind: Sendable {
        case stream
        /// A SOCK_SEQPACKET socket, which delivers messages in order and preserves their boundaries. This
        /// kind is available only for Unix sockets.
        case packets

        fileprivate var type: Int32 {
            let kind = self == .stream ? SOCK_STREAM : SOCK_SEQPACKET
            return Int32(kind.rawValue) | Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        }
    }

    /// The result of a non-blocking read or write.
    public enum TransferResult: Equatable, Sendable {
        case bytes(Int)
        case wouldBlock
        /// The peer has closed the connection: a read reached the end of the stream, or a write found that
        /// the peer no longer reads.
        case closed
    }

    public static let backlog: Int32 = 128

    // MARK: Creating sockets

    /// Creates a listening socket. A Unix socket gets the permissions in `mode`, and replaces any existing
    /// socket file. The caller must hold a lock that guarantees that no other process still uses that file.
    ///
    /// An IPv6 socket accepts only IPv6 connections, so listening on "*" needs one socket for each address
    /// family.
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

    /// Starts a non-blocking connection attempt, and returns the socket. The socket becomes writable when the
    /// attempt has finished, and `connectionError` then returns the result.
    ///
    /// - Parameter source: The local address to connect from, or nil to let the kernel choose.
    /// - Parameter segmentBytes: The largest TCP segment in both directions, or nil to let the kernel choose.
    public static func connect(
        to address: SocketAddress, kind: Kind = .stream, from source: SocketAddress? = nil,
        segmentBytes: Int32? = nil
    ) throws(SystemError) -> Int32 {
        let fd = try make(address, kind)
        try closingOnFailure(fd) { () throws(SystemError) in
            if let segmentBytes { try set(fd, Int32(IPPROTO_TCP), TCP_MAXSEG, segmentBytes) }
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

    /// Whether every port of the machine's range for outgoing TCP connections is in use or reserved. The test
    /// binds a socket to a port of the kernel's choice, and sends nothing.
    public static var isOutOfLocalPorts: Bool {
        guard let any = SocketAddress(host: "0.0.0.0", port: 0), let fd = try? make(any, .stream) else {
            return false
        }
        defer { close(fd) }
        return any.withSockaddr { bind(fd, $0, $1) } != 0 && errno == EADDRINUSE
    }

    /// Creates a pair of connected Unix stream sockets.
    public static func pair() throws(SystemError) -> (Int32, Int32) {
        var ends: [Int32] = [-1, -1]
        try system("socketpair") { socketpair(AF_UNIX, Kind.stream.type, 0, &ends) }
        return (ends[0], ends[1])
    }

    /// Linux's socket option `IP_BIND_ADDRESS_NO_PORT`, which delays the choice of the local port until
    /// `connect`. Without the option, `bind` must find a port that no other connection uses, even to a
    /// different server or in TIME_WAIT. A busy source address would then run out of ports.
    private static let bindAddressNoPort: Int32 = 24

    /// Starts a connection attempt, and returns a blocking socket on which each read or write times out after
    /// `timeout`. If the attempt fails, the first read or write reports the error.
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

    /// Accepts one pending connection. Returns nil if no connection is pending, or if the pending connection
    /// was aborted.
    ///
    /// - Throws: A `SystemError` if the process is out of descriptors or memory, or if `listener` is invalid.
    ///   A shortage is temporary, so the caller should pause briefly instead of retrying in a busy loop.
    public static func accept(_ listener: Int32) throws(SystemError) -> (fd: Int32, peer: SocketAddress?)? {
        let (fd, peer) = SocketAddress.received { clinux_accept(listener, $0, $1) }
        if fd >= 0 {
            if case .unix = peer { return (fd, peer) }
            // Setting the option can fail if the connection is already closed. Ignore that error, because the
            // first read detects the closed connection.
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

    /// Returns whether a process listens on the Unix socket at `path`. A listener that is too busy to accept
    /// the connection also counts.
    public static func hasListener(_ path: String) -> Bool {
        do {
            close(try connect(to: .unix(path)))
            return true
        } catch { return error.code != ENOENT && error.code != ECONNREFUSED }
    }

    /// Returns the PID of the process that listens on the SOCK_SEQPACKET Unix socket at `path`, or nil if no
    /// process listens.
    public static func listener(at path: String) -> Int32? {
        guard let socket = try? connect(to: .unix(path), kind: .packets) else { return nil }
        defer { close(socket) }
        return (try? peerCredentials(socket).pid).flatMap { $0 > 0 ? $0 : nil }
    }

    /// Returns the error with which a non-blocking connection attempt has finished, or nil if the connection
    /// is established.
    public static func connectionError(_ fd: Int32, to address: SocketAddress? = nil) -> SystemError? {
        var code: Int32 = 0
        var length = socklen_t(MemoryLayout<Int32>.size)
        if getsockopt(fd, SOL_SOCKET, SO_ERROR, &code, &length) != 0 { code = errno }
        return code == 0
            ? nil : SystemError(call: "connect", code: code, detail: address.map { "\($0)" } ?? "")
    }

    // MARK: Options

    /// Enables TCP keepalive, so that an idle connection to an unreachable machine fails after about
    /// `seconds`. A peer that is alive but does not read is not disconnected.
    public static func setKeepalive(_ fd: Int32, seconds: Int32) throws(SystemError) {
        try set(fd, SOL_SOCKET, SO_KEEPALIVE, 1)
        // Spread the keepalive probes over most of `seconds`. An outage that covers all probes closes the
        // connection, so probes sent close together would let a brief outage close it.
        let (count, interval): (Int32, Int32) = (5, max(1, seconds / 6))
        try set(fd, Int32(IPPROTO_TCP), TCP_KEEPIDLE, max(1, seconds - count * interval))
        try set(fd, Int32(IPPROTO_TCP), TCP_KEEPINTVL, interval)
        try set(fd, Int32(IPPROTO_TCP), TCP_KEEPCNT, count)
    }

    /// Returns whether the peer's machine has been silent for about `seconds` while data is waiting to be
    /// delivered. TCP keepalive does not detect this case, because it probes only idle connections.
    ///
    /// A peer that is alive but does not read is not silent, because it still answers TCP's window probes.
    public static func isUnanswered(_ fd: Int32, seconds: Int32) -> Bool {
        // Convert `seconds` to a number of retransmissions. TCP first retransmits after 200 ms, and doubles
        // the interval each time.
        clinux_is_unanswered(fd, UInt32(log2(Double(seconds) * 5 + 1)))
    }

    /// Returns the PID and user ID of the process at the other end of a Unix socket. The kernel recorded
    /// these values when the connection was made.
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

    /// Returns the first address of this machine that other machines may be able to reach. Loopback and IPv6
    /// link-local addresses are skipped, and IPv4 is preferred to IPv6.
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

    // MARK: Reading and writing

    /// Reads the bytes that are currently available on the socket into `buffer`.
    public static func read(_ fd: Int32, into buffer: UnsafeMutableRawBufferPointer) throws(SystemError)
        -> TransferResult
    {
        try transfer("read") { recv(fd, buffer.baseAddress, buffer.count, 0) }
    }

    /// Writes as many of `bytes` as fit into the socket's send buffer. If the peer has disconnected, the
    /// result is `.closed` and no SIGPIPE is raised.
    public static func write(_ fd: Int32, _ bytes: UnsafeRawBufferPointer) throws(SystemError)
        -> TransferResult
    {
        if bytes.isEmpty { return .bytes(0) }
        return try transfer("write") { send(fd, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL)) }
    }

    /// Writes as many of `bytes` as fit into the socket's send buffer.
    public static func write(_ fd: Int32, _ bytes: some Collection<UInt8>) throws(SystemError)
        -> TransferResult
    {
        let copy = Array(bytes)
        return try transfer("write") {
            copy.withUnsafeBytes { send(fd, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
        }
    }

    /// Shuts down the sending side of the socket. The peer reads end-of-file after the data that was already
    /// written.
    public static func shutdownWriting(_ fd: Int32) { _ = shutdown(fd, Int32(SHUT_WR)) }

    private static func transfer(_ call: String, _ body: () -> Int) throws(SystemError) -> TransferResult {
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

    /// Sets a socket option that has an integer value.
    public static func set(_ fd: Int32, _ level: Int32, _ option: Int32, _ value: Int32) throws(SystemError) {
        var value = value
        try system("setsockopt", "option \(option)") {
            setsockopt(fd, level, option, &value, socklen_t(MemoryLayout<Int32>.size))
        }
    }
}

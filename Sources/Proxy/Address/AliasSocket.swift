internal import Glibc
internal import Platform

extension Sockets {
    /// Linux's `IP_BIND_ADDRESS_NO_PORT`. Without it `bind` searches for a port that no connection to any
    /// server has, nor one in TIME_WAIT, and a busy alias runs out of ports.
    private static let bindAddressNoPort: Int32 = 24

    /// Begins to connect to an IPv4 address of this machine from a loopback alias, as `connect` does.
    static func connect(to address: SocketAddress, alias: [UInt8]) throws(SystemError) -> Int32 {
        guard case .ipv4(let host, let port) = address else {
            throw SystemError(call: "connect", code: EAFNOSUPPORT, detail: "\(address)")
        }
        let type = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        let fd = try system("socket") { socket(AF_INET, type, 0) }
        do throws(SystemError) {
            var on: Int32 = 1
            for (level, option) in [(IPPROTO_TCP, TCP_NODELAY), (IPPROTO_IP, bindAddressNoPort)] {
                try system("setsockopt", "option \(option)") { setsockopt(fd, Int32(level), option, &on, 4) }
            }
            try system("bind", SocketAddress.ipv4(alias, port: 0).host) {
                withSockaddr(alias, 0) { bind(fd, $0, $1) }
            }
            try system("connect", "\(address)") {
                withSockaddr(host, port) { Glibc.connect(fd, $0, $1) == 0 || errno == EINPROGRESS ? 0 : -1 }
            }
            return fd
        } catch {
            close(fd)
            throw error
        }
    }

    private static func withSockaddr(
        _ host: [UInt8], _ port: UInt16, _ body: (UnsafePointer<sockaddr>, socklen_t) -> Int32
    ) -> Int32 {
        var address = sockaddr_in()
        (address.sin_family, address.sin_port) = (sa_family_t(AF_INET), port.bigEndian)
        withUnsafeMutableBytes(of: &address.sin_addr) { $0.copyBytes(from: host) }
        return withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                body($0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
    }
}

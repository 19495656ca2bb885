public import Platform

/// Maintains symbolic links from libpq's default socket directory to Postgres's actual Unix socket. With
/// these links, `psql` and scripts that specify no host work as on a plain Postgres installation, including
/// with `peer` authentication.
///
/// The links remain after the agent exits. If another server later starts on a linked port, that server
/// replaces the link with its own socket.
public struct SocketLinks {
    public static let usualDirectory = "/var/run/postgresql"

    private let instance: PostgresInstance
    private let directory: String

    public init(to instance: PostgresInstance, in directory: String = usualDirectory) {
        (self.instance, self.directory) = (instance, directory)
    }

    /// Creates a link for each of `ports`, unless another server is listening on that port's socket. Also
    /// removes this instance's links for all other ports.
    public func keep(ports: [Int]) throws(SystemError) {
        guard Files.isDirectory(directory) else { return }
        let prefix = "/.s.PGSQL."
        let socket = instance.socketDirectory + prefix + String(instance.port)
        let wanted = ports.map { directory + prefix + String($0) }
        for name in try Files.list(directory) where !wanted.contains("\(directory)/\(name)") {
            let path = "\(directory)/\(name)"
            if Files.target(of: path)?.hasPrefix(instance.socketDirectory + prefix) == true {
                try Files.removeDurably(path)
            }
        }
        for path in wanted where Files.target(of: path) != socket && !Sockets.hasListener(path) {
            try Files.replaceLink(path, to: socket)
        }
    }
}

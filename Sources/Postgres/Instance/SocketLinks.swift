public import Platform

/// Symbolic links that lead from where libpq looks for a local server to Postgres' own socket, so that `psql`
/// and jobs without a host work as on a plain server, also with `peer`.
///
/// They outlive the agent. A server that starts on such a port replaces the link with its socket.
public struct SocketLinks {
    public static let usualDirectory = "/var/run/postgresql"

    private let instance: PostgresInstance
    private let directory: String

    public init(to instance: PostgresInstance, in directory: String = usualDirectory) {
        (self.instance, self.directory) = (instance, directory)
    }

    /// Links each of these ports that no other server has there, and removes the links of other ports.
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
        for path in wanted where Files.target(of: path) != socket && !Sockets.answers(path) {
            try Files.replaceLink(path, to: socket)
        }
    }
}

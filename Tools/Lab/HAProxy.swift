internal import FoundationEssentials
internal import Glibc
public import Platform

/// Debian's HAProxy on a free port of loopback: what others put before their Postgres. Ends with its owner,
/// or with the cluster.
public final class HAProxy {
    public let endpoint: Endpoint
    public let process: Processes.Entry
    private let child: ChildProcess

    /// - Parameter listener: lines for its section `listen`: checks and servers.
    public init(_ listener: String, before cluster: Cluster) throws {
        let port = try HAProxy.freePort()
        let machine = try Machine()
        let file = "\(cluster.directory)/haproxy-\(port).cfg"
        try machine.write(
            """
            global
                maxconn 4000
            defaults
                mode tcp
                retries 2
                timeout client 30m
                timeout connect 4s
                timeout server 30m
                timeout check 5s
            listen postgres
                bind 127.0.0.1:\(port)
            \(listener)

            """, to: file)
        child = try Registry.whileOpen {
            try ChildProcess.spawn(
                executable: try Tool.path("haproxy"), arguments: ["-db", "-f", file],
                environment: Tool.variables([Processes.marker: cluster.directory + "/"]),
                workingDirectory: "/", standardOutput: .discard, standardError: .discard)
        }
        guard let entry = ProcessTable.entry(child.pid) else { throw LabError("HAProxy ended at once") }
        process = entry
        endpoint = Endpoint(
            node: "haproxy", address: "127.0.0.1", port: Int(port), password: LabSecrets.operatorPassword)
    }

    deinit {
        try? child.signal(SIGKILL)
        _ = child.wait()
    }

    private static func freePort() throws -> UInt16 {
        guard let address = SocketAddress(host: "127.0.0.1", port: 0) else { throw LabError("no loopback") }
        let listener = try Sockets.listen(on: address)
        defer { close(listener) }
        return Sockets.localAddress(listener)?.port ?? 0
    }
}

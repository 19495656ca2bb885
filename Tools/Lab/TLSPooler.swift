internal import Glibc
internal import Platform

/// Debian's PgBouncer in session mode before a node's Postgres, with TLS on both sides. Ends with its owner,
/// or with the cluster.
public final class TLSPooler {
    public let endpoint: Endpoint
    private let child: ChildProcess

    public init(before node: ClusterNode, in cluster: Cluster) throws {
        let (machine, server) = (cluster.machine, node.database)
        let (file, users) = (cluster.directory + "/pgbouncer.ini", cluster.directory + "/pgbouncer.users")
        let certificate = node.runtimeDirectory + "/matriarch_tls/server.pem"
        try machine.write("\"\(server.user)\" \"\(server.password)\"\n", to: users)
        try machine.write(
            """
            [databases]
            * = host=\(server.address) port=\(server.port)
            [pgbouncer]
            listen_addr = \(server.address)
            listen_port = 6432
            unix_socket_dir =
            auth_type = scram-sha-256
            auth_file = \(users)
            client_tls_sslmode = require
            client_tls_cert_file = \(certificate)
            client_tls_key_file = \(certificate)
            server_tls_sslmode = require

            """, to: file)
        child = try Registry.whileOpen {
            try ChildProcess.spawn(
                executable: "/usr/bin/env",
                arguments: machine.asPostgres + [try Tool.path("pgbouncer"), file],
                environment: Tool.variables([Processes.marker: cluster.directory + "/"]),
                workingDirectory: "/", standardOutput: .discard, standardError: .discard)
        }
        endpoint = Endpoint(node: "pgbouncer", address: server.address, port: 6432, password: server.password)
    }

    deinit {
        try? child.signal(SIGKILL)
        _ = child.wait()
    }
}

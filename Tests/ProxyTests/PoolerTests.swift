import Glibc
import Platform
import TestSupport
import Testing

@testable import Proxy

/// A pooler on the primary's machine gets the clients of the port; the unix socket leads past it.
struct PoolerTests {
    @Test func thePortLeadsToThePoolerAndTheSocketPastIt() throws {
        let (postgres, pooler) = (try Backend(), try Backend())
        let proxy = try RunningProxy(pooler: pooler.port)
        try proxy.route(postgres)
        let (far, near) = (try proxy.connect(), try proxy.connectLocally())
        for (client, server) in [(far, pooler), (near, postgres)] {
            try client.send(Packet.startup())
            let session = try server.accept()
            #expect(try session.receive(Packet.startup().count) == Packet.startup())
            try session.send([7])
            #expect(try client.receive(1) == [7])
        }
    }

    @Test func aCancelForAPoolerIsThePoolersToDecide() throws {
        let (postgres, pooler) = (try Backend(), try Backend())
        let proxy = try RunningProxy(pooler: pooler.port)
        try proxy.route(postgres)
        let far = try proxy.connect()
        try far.send(Packet.cancel)
        #expect(try pooler.accept().receive(Packet.cancel.count) == Packet.cancel)
        // The pooler's own is for a session whose commits may wait for standbys.
        let near = try proxy.connectLocally()
        try near.send(Packet.cancel)
        #expect(try proxy.question().1 == ProxyQuestion(epoch: 1, .client(process: 7)))
    }

    /// The kernel may give the same port to a connection to the pooler and to one to Postgres.
    @Test func aPoolersClientIsNotTakenForTheSessionThatACancelMeans() throws {
        let (postgres, pooler) = (try Backend(), try Backend())
        let proxy = try RunningProxy(pooler: pooler.port)
        try proxy.route(postgres)
        let far = try proxy.connect()
        try far.send(Packet.startup())
        let server = try pooler.accept()
        _ = try server.receive(Packet.startup().count)
        let near = try proxy.connectLocally()
        try near.send(Packet.cancel)
        try proxy.answer(try proxy.question().id, .client(Sockets.peerAddress(server.fd)))
        // It is looked for at the proxy of that address, which is this one again.
        _ = try proxy.question()
        try server.send([7])
        #expect(try far.receive(1) == [7])
    }

    @Test func aSocketThatAnotherServerHasIsNotTakenAway() throws {
        let directory = try TemporaryDirectory("door")
        let theirs = try Sockets.listen(on: .unix(directory.file(".s.PGSQL.5432")))
        #expect(throws: SystemError.self) { try UnixListener(in: directory.path, port: 5432) }
        close(theirs)
        let ours = try UnixListener(in: directory.path, port: 5432)
        #expect(Sockets.hasListener(directory.file(".s.PGSQL.5432")))
        close(ours.listener)
        ours.remove()
        #expect(!Files.exists(directory.file(".s.PGSQL.5432")))
    }

    @Test func whoHasGoneIsIntroducedAsNobody() throws {
        let client = try #require(SocketAddress(host: "10.1.2.3", port: 40_000))
        let endpoint = try #require(SocketAddress(host: "10.0.0.1", port: 5432))
        let known = ProxyProtocolHeader.bytes(client: client, listener: endpoint)
        #expect(known.suffix(16) == [0x21, 0x11, 0, 12, 10, 1, 2, 3, 10, 0, 0, 1, 0x9C, 0x40, 0x15, 0x38])
        #expect(ProxyProtocolHeader.bytes(client: nil, listener: endpoint).suffix(4) == [0x20, 0, 0, 0])
    }
}

extension RealPostgresTests {
    /// HAProxy lets in only clients that came to our port, which it can't know but from us.
    @Test(.requiresTools("haproxy"), arguments: ["127.0.0.1", "::1"])
    func haproxyUnderstandsWhoComes(host: String) throws {
        let postgres = try RealPostgres()
        let (pooler, free) = (try Backend(host: postgres.address.host), try Backend(host: host))
        pooler.close()
        free.close()
        let proxy = try RunningProxy(
            host: host, port: free.port, pooler: pooler.port, introducesClients: true)
        let file = try proxy.directory.write(
            """
            defaults
                mode tcp
                timeout client 1m
                timeout connect 5s
                timeout server 1m
            listen pooler
                bind \(pooler.address) accept-proxy
                tcp-request session reject unless { dst \(host) } { dst_port \(proxy.port) }
                server postgres \(postgres.address)

            """, to: "haproxy.cfg")
        let haproxy = try ChildProcess.spawn(
            executable: "/usr/sbin/haproxy", arguments: ["-db", "-f", file], standardOutput: .discard,
            standardError: .discard, deathSignal: SIGKILL)
        defer {
            try? haproxy.signal(SIGKILL)
            _ = haproxy.wait()
        }
        try proxy.route(address: postgres.address)
        let target = "host=\(host) port=\(proxy.port) user=postgres"
        #expect(try postgres.run("psql", ["-XAtqc", "select 40 + 2", target]) == "42\n")
    }

    @Test(.requiresTools("pgbouncer"))
    func pgbouncerBesideThePrimaryServesThePort() throws {
        let postgres = try RealPostgres()
        let free = try Backend(host: postgres.address.host)
        free.close()
        let proxy = try RunningProxy(pooler: free.port)
        try proxy.route(address: postgres.address)
        // It runs as the user of Postgres, who may not look into the proxy's directory.
        #expect(chmod(proxy.directory.path, 0o755) == 0)
        let users = postgres.directory.file("users")
        let file = postgres.directory.file("pgbouncer.ini")
        try postgres.shell("echo '\"postgres\" \"\"' > \(users)")
        try postgres.shell(
            """
            cat > \(file) <<END
            [databases]
            * = host=\(proxy.directory.path) port=\(proxy.port)
            [pgbouncer]
            listen_addr = \(free.host)
            listen_port = \(free.port)
            unix_socket_dir =
            auth_type = trust
            auth_file = \(users)
            pool_mode = transaction
            END
            """)
        let pgbouncer = try postgres.start("/usr/sbin/pgbouncer", [file])
        defer {
            try? pgbouncer.signal(SIGKILL)
            _ = pgbouncer.wait()
        }
        let port = ["-h", "127.0.0.1", "-p", "\(proxy.port)", "-U", "postgres", "postgres"]
        try postgres.run("pgbench", ["-i", "-q", "-s", "1"] + port)
        let report = try postgres.run("pgbench", ["-c", "8", "-j", "2", "-t", "50"] + port)
        #expect(report.contains("number of transactions actually processed: 400/400\n"))
    }
}

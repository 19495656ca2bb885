import Glibc
import Lab
import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

extension Instance {
    func configuration(with policy: AccessPolicy?) -> ManagedConfiguration {
        var configuration = configuration(asPrimary: true)
        configuration.security = SecurityConfiguration(key: "")
        configuration.security?.access = policy
        return configuration
    }

    /// Has the rules tried, and brings them into force.
    @discardableResult
    func enforce(_ rules: String, ident: String = "") throws -> AccessPolicy {
        let policy = try AccessPolicy.checked(rules: rules, ident: ident)
        let trial = postgres.trial(of: policy, isPooled: false)
        try #require(trial.refusal == nil && trial.obstacle == nil, "\(trial)")
        try perform(.configure(configuration(with: policy)))
        return policy
    }

    /// The server's error at a login over TCP; "" when the role gets in.
    func refusal(of role: String, _ password: String, _ changes: [String: String] = [:]) -> String {
        // Otherwise libpq looks for a certificate in the home directory of whoever started the test.
        let none = directory.file("none")
        let changes = changes.merging(["sslcert": none, "sslrootcert": none]) { own, _ in own }
        do { _ = try openRemote(role, password, changes) } catch { return "\(error)" }
        return ""
    }

    /// The address from which the proxy would connect for this client.
    func alias(of client: String) throws -> String {
        let address = try #require(IPNetwork(address: client))
        let classes = try Files.readText(ClientAddressClasses.file(postgres)).split(separator: "\n").map {
            line in
            let words = line.split { $0 == " " || $0 == "/" }.map(String.init)
            let (host, length) = (try #require(IPNetwork(address: words[0])), try #require(Int(words[1])))
            return (network: IPNetwork(host.bytes, length: length), alias: words[2])
        }
        let matching = classes.filter { $0.network.contains(address) }
        return try #require(matching.max { $0.network.length < $1.network.length }).alias
    }

    /// The method that Postgres answers a startup packet from this loopback address with.
    func method(for user: String, _ database: String, from source: String) throws -> String {
        let origin: SocketAddress = try #require(SocketAddress(host: source, port: 0))
        let socket = try Sockets.connect(
            to: .ipv4([127, 0, 0, 1], port: UInt16(postgres.port)),
            from: origin)
        defer { close(socket) }
        func wait(for event: Int32) throws {
            var watched = pollfd(fd: socket, events: Int16(event), revents: 0)
            try #require(poll(&watched, 1, 30_000) == 1)
        }
        let target = database == "replication" ? "replication\0true" : "database\0\(database)"
        let body = [0, 3, 0, 0] + Array("user\0\(user)\0\(target)\0\0".utf8)
        try wait(for: POLLOUT)
        _ = try Sockets.write(socket, [0, 0, 0, UInt8(body.count + 4)] + body)
        try wait(for: POLLIN)
        var answer = [UInt8](repeating: 0, count: 1000)
        try #require(recv(socket, &answer, answer.count, 0) >= 9)
        let text = String(decoding: answer, as: UTF8.self)
        if answer[0] == UInt8(ascii: "E") { return text.contains("pg_hba.conf") ? "reject" : text }
        return [0: "trust", 3: "password", 5: "md5", 10: "scram-sha-256"][answer[8]] ?? text
    }

    /// Turns `ssl` on, with an authority that has also signed `client.crt` for the role.
    func offerTLS(trusting role: String) throws {
        let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        try shell(
            """
            umask 077
            openssl req -x509 \(key) -subj /CN=server -keyout server.key -out server.crt
            openssl req -x509 \(key) -subj /CN=\(role) -keyout client.key -out client.crt \
                -CA server.crt -CAkey server.key
            """)
        try sql("alter system set ssl_ca_file = 'server.crt'")
        try sql("alter system set ssl = on")
        try sql("select pg_reload_conf()")
        _ = try waitFor("ssl is on") { try sql("show ssl") == "on" ? true : nil }
    }
}

/// Debian's slapd on a loopback port, with the user `ann` and an account that may search for her.
final class LDAPServer {
    let port: Int
    private let directory: TemporaryDirectory
    private let process: ChildProcess

    init() throws {
        directory = try TemporaryDirectory("ldap")
        port = try Programs.freePort()
        let settings = try directory.write(
            """
            include /etc/ldap/schema/core.schema
            modulepath /usr/lib/ldap
            moduleload back_mdb
            database mdb
            suffix o=test
            rootdn cn=search,o=test
            rootpw "s3cret word"
            directory \(directory.path)
            access to * by anonymous auth

            """, to: "slapd.conf")
        let entries = try directory.write(
            "dn: o=test\nobjectClass: organization\no: test\n\n"
                + "dn: cn=ann,o=test\nobjectClass: person\ncn: ann\nsn: A\nuserPassword: directory\n",
            to: "entries.ldif")
        try Tool.run(["/usr/sbin/slapadd", "-f", settings, "-l", entries])
        process = try ChildProcess.spawn(
            executable: "/usr/sbin/slapd",
            arguments: ["-d", "0", "-f", settings, "-h", "ldap://127.0.0.1:\(port)"],
            deathSignal: SIGKILL)
    }

    deinit {
        try? process.signal(SIGKILL)
        _ = process.wait()
    }
}

import Platform
import TestSupport
import Testing

@testable import Proxy

/// Real TLS through a proxy whose agent names no other proxies, and so allows no holds.
@Suite(.requiresPostgres, .serialized)
struct HiddenCancelTests {
    private let postgres: RealPostgres
    private let proxy: RunningProxy

    init() throws {
        postgres = try RealPostgres()
        proxy = try RunningProxy()
        try proxy.route(address: postgres.address)
        let data = postgres.directory.file("data")
        try postgres.run(
            "/usr/bin/openssl",
            [
                "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
                "-subj", "/CN=test", "-keyout", data + "/server.key", "-out", data + "/server.crt",
            ])
        try postgres.shell("chmod 600 \(data)/server.key")
        try postgres.psql("alter system set ssl = on")
        try postgres.psql("select pg_reload_conf()")
        try waitUntil("TLS is on") { try postgres.psql("show ssl") == "on\n" }
    }

    @Test func sessionsOfEverySSLModePass() throws {
        let root = postgres.directory.file("data/server.crt")
        let place = "host=test hostaddr=127.0.0.1 port=\(proxy.port) user=postgres dbname=postgres"
        let files = "sslcert=/nonexistent/cert sslkey=/nonexistent/key sslrootcert=\(root)"
        let asked = "select ssl from pg_stat_ssl where pid = pg_backend_pid()"
        let told = try ["disable", "allow", "prefer", "require", "verify-ca", "verify-full"].map { mode in
            try postgres.run("psql", ["-XAtq", "-d", "\(place) \(files) sslmode=\(mode)", "-c", asked])
        }
        #expect(told.joined() == "f\nf\nt\nt\nt\nt\n")
    }

    @Test(arguments: ["TLSv1.2", "TLSv1.3"])
    func sessionsPassAndACancelWaitsUntilCommitsAreReplicated(version: String) throws {
        let options =
            "sslmode=require ssl_min_protocol_version=\(version) ssl_max_protocol_version=\(version)"
        // Without this libpq looks into the home directory of whoever runs the tests.
        let home = "sslcert=/nonexistent/cert sslkey=/nonexistent/key sslrootcert=/nonexistent/root"
        let target = "host=127.0.0.1 port=\(proxy.port) user=postgres dbname=postgres \(options) \(home)"
        let asked = "select version from pg_stat_ssl where pid = pg_backend_pid()"
        #expect(try postgres.run("psql", ["-XAtq", "-d", target, "-c", asked]) == version + "\n")

        let flag = version == "TLSv1.2" ? "-tls1_2" : "-tls1_3"
        let client = "openssl s_client -connect 127.0.0.1:\(proxy.port) -starttls postgres \(flag) -quiet"
        // Of a process that is not there: the server takes notice in its log.
        let packet = #"printf '\000\000\000\020\004\322\026\056\000\000\377\377\000\000\000\011'"#
        for isHarmless in [true, false] {
            let log = postgres.directory.file("log")
            let before = try postgres.shell("grep -c 'cancel request' \(log) || true")
            let cancel = try postgres.start("/bin/sh", ["-c", "\(packet) | \(client)"])
            let (id, question) = try proxy.question()
            #expect(question.subject == .alone)
            try proxy.answer(id, .alone(false))
            try waitUntil("the connection is over") {
                if isHarmless { try proxy.answerIfAsked(clientOf: 0, postgres.address) }
                return try proxy.state().sessions == 0
            }
            #expect(cancel.wait(until: .after(.seconds(60))) != nil)
            let after = try postgres.shell("grep -c 'cancel request' \(log) || true")
            #expect((after != before) == isHarmless)
        }
    }
}

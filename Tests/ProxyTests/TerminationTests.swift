import Glibc
import Platform
import TestSupport
import Testing

@testable import Proxy

/// The proxy terminates the TLS of real clients, in front of a real server whose certificate the test
/// replaces.
@Suite(.requiresPostgres, .serialized)
struct TerminationTests {
    private let postgres: RealPostgres
    private let proxy: RunningProxy
    private let data: String
    private static let login = "user=app password=secret dbname=postgres sslmode=require"

    init() throws {
        (postgres, proxy) = (try RealPostgres(), try RunningProxy(holdSeconds: 30))
        data = postgres.directory.file("data")
        try postgres.psql("create role app login password 'secret'")
        try postgres.psql("alter system set ssl = on")
        try setMethod("scram-sha-256")
        try replaceCertificate(name: "first", withNewKey: true)
        try Self.giveKeys(to: proxy, from: data)
    }

    private static func giveKeys(to proxy: RunningProxy, from data: String) throws {
        let text = try Files.readText(data + "/server.crt") + Files.readText(data + "/server.key")
        try proxy.directory.write("shared key\n" + text, to: TLSPolicy.fileName)
    }

    private func setMethod(_ method: String) throws {
        let rules = "hostssl all app all \(method)\\nhost all postgres all trust\\n"
        try postgres.shell("printf '\(rules)' > \(data)/pg_hba.conf")
    }

    private func replaceCertificate(name: String, withNewKey: Bool) throws {
        let new = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout"
        let key = "\(withNewKey ? new : "-key") \(data)/server.key"
        try postgres.shell("openssl req -x509 \(key) -subj /CN=\(name) -out \(data)/server.crt")
        try postgres.shell("chmod 600 \(data)/server.key")
        try postgres.run("pg_ctl", ["-D", data, "reload"])
        let shown = "openssl s_client -connect \(postgres.address) -starttls postgres < /dev/null || true"
        try waitUntil("the server shows \(name)") { try postgres.shell(shown).contains("= \(name)") }
    }

    private func route(epoch: UInt64, isDraining: Bool = false) throws {
        var route = ProxyRoute(
            target: ProxyTarget(epoch: epoch, address: postgres.address),
            validUntil: .after(.seconds(isDraining ? 0 : 120)), cutAfter: .seconds(120))
        (route.terminatesTLS, route.isDraining) = (true, isDraining)
        try proxy.directive(ProxyControlMessage.directive(.route(route)).text)
    }

    private func psql(_ options: String, through port: UInt16? = nil) throws -> ChildProcess {
        // Without these libpq looks into the home directory of whoever runs the tests.
        let files = "sslcert=/nonexistent/cert sslkey=/nonexistent/key sslrootcert=/nonexistent/root"
        let target = "host=127.0.0.1 port=\(port ?? proxy.port) \(files) \(Self.login) \(options)"
        let asked = "select ssl from pg_stat_ssl where pid = pg_backend_pid()"
        return try postgres.start("psql", ["-XAtq", "-d", target, "-c", asked])
    }

    /// Plays the agent until psql ends, and returns what psql has printed.
    private func outcome(of psql: ChildProcess) throws -> String {
        let stored = try postgres.psql("select rolpassword from pg_authid where rolname = 'app'").dropLast()
        let verifier = SCRAMVerifier(String(try #require(stored.split(separator: "$").last)))
        try waitUntil("psql ends") {
            if let (id, question) = try proxy.questionIfAny() {
                let admission = ProxyAnswer.admission(historyEnd: .max, verifier: verifier)
                try proxy.answer(id, question.subject == .keys ? .written : admission)
            }
            return psql.wait(until: .after(.milliseconds(5))) != nil
        }
        return psql.captured(.output) + psql.captured(.error)
    }

    /// Logs in while a drain begins on a server with one certificate, and ends on a server with another.
    private func logInAcrossASwitchover(_ options: [String], withNewKey: Bool) throws -> [String] {
        try route(epoch: 1, isDraining: true)
        let clients = try options.map { try psql($0) }
        try waitUntil("the clients wait") { try proxy.state().held == clients.count }
        try replaceCertificate(name: "second", withNewKey: withNewKey)
        try route(epoch: 2)
        return try clients.map(outcome)
    }

    @Test func everyWayOfLoggingInWorks() throws {
        try route(epoch: 1)
        var ways = ["channel_binding=require", "channel_binding=disable", "ssl_max_protocol_version=TLSv1.2"]
        if ChosenPostgres.major >= 17 {
            ways += ["sslnegotiation=direct", "sslnegotiation=direct ssl_max_protocol_version=TLSv1.2"]
        }
        if ChosenPostgres.major >= 18 { ways.append("max_protocol_version=3.2") }
        // The second login of each way is greeted with the certificate that the first has seen.
        for way in ways.flatMap({ [$0, $0] }) { #expect(try outcome(of: psql(way)) == "t\n", "\(way)") }
    }

    /// Performs the proxy's side of a handshake with the server, and returns the number of its ClientHellos.
    private func countClientHellos() throws -> Int {
        let socket = try Sockets.connectBlocking(to: postgres.address, timeout: .seconds(30))
        defer { close(socket) }
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 1 << 16, alignment: 1)
        defer { buffer.deallocate() }
        _ = try Sockets.write(socket, StartupPacket.sslRequest)
        try #require(try Sockets.read(socket, into: buffer) == .bytes(1))
        let leg = try #require(ProxyTLSConnection(in: .init()))
        var (hellos, count) = (0, 0)
        while true {
            let step = leg.decrypt(Bytes(rebasing: buffer[..<count]))
            try #require(!step.hasFailed)
            if leg.isEstablished { return hellos }
            if !step.answer.isEmpty {
                hellos += 1
                _ = try Sockets.write(socket, step.answer)
            }
            count = recv(socket, buffer.baseAddress, buffer.count, 0)
            try #require(count > 0)
        }
    }

    @Test func theProxyOffersTheServersKeyExchangeGroupFirst() throws {
        try route(epoch: 1)
        // No single default order suits both groups, and the second must be found although the first is
        // remembered.
        for group in ["secp521r1", "prime256v1"] {
            try postgres.psql("alter system set ssl_ecdh_curve = \(group)")
            try replaceCertificate(name: group, withNewKey: false)
            // This is repeated because the proxies of other tests in this process remember their groups too.
            try waitUntil("one ClientHello suffices for \(group)") {
                try #require(try outcome(of: psql("")) == "t\n")
                return try countClientHellos() == 1
            }
        }
    }

    /// The server's group is not OpenSSL's first, so a handshake in the default order needs two ClientHellos.
    @Test func theProxyOffersTheDefaultOrderOfGroupsFromTimeToTime() throws {
        try route(epoch: 1)
        try #require(try outcome(of: psql("")) == "t\n")
        var singleHellos = 0
        // The proxies of other tests in this process may take the turn that has the default order.
        let needsTwo = try (0..<4096).contains { _ in
            if try countClientHellos() == 2 { return singleHellos > 0 }
            singleHellos += 1
            return false
        }
        #expect(needsTwo)
    }

    @Test(arguments: [false, true])
    func aLoginThatWasGreetedInADrainReachesTheNextPrimary(withNewKey: Bool) throws {
        let ways = ["channel_binding=require", "channel_binding=disable", "password=wrong", "user=postgres"]
        let said = try logInAcrossASwitchover(ways, withNewKey: withNewKey)
        #expect(said[0] == "t\n" && said[1] == "t\n", "\(said)")
        #expect(said[2].contains("password authentication failed"), "\(said[2])")
        // Without a password nothing proves that a server with an unknown key belongs to the cluster.
        #expect(withNewKey ? said[3].contains("certificate changed") : said[3] == "t\n", "\(said[3])")
    }

    @Test func aServerWithAnUnknownKeyGetsNoPassword() throws {
        try setMethod("password")
        let said = try logInAcrossASwitchover([""], withNewKey: true)
        #expect(said[0].contains("certificate changed"), "\(said)")
        // The next client shakes hands with that server itself.
        #expect(try outcome(of: psql("")) == "t\n")
    }

    @Test func aLoginDuringAChangeOfTheSettingsSucceeds() throws {
        try route(epoch: 1, isDraining: true)
        let (bound, relaxed) = (try psql("channel_binding=require"), try psql("sslmode=prefer user=postgres"))
        try waitUntil("the clients wait") { try proxy.state().held == 2 }
        try Files.removeDurably(proxy.directory.file(TLSPolicy.fileName))
        try route(epoch: 2)
        #expect(try [bound, relaxed].map(outcome) == ["t\n", "t\n"])

        try Self.giveKeys(to: proxy, from: data)
        try route(epoch: 2, isDraining: true)
        let late = try psql("sslmode=prefer user=postgres")
        try waitUntil("the client waits") { try proxy.state().held == 1 }
        try postgres.psql("alter system set ssl = off")
        try postgres.psql("select pg_reload_conf()")
        try waitUntil("TLS is off") { try postgres.psql("show ssl") == "off\n" }
        try route(epoch: 3)
        #expect(try outcome(of: late) == "f\n")
    }

    @Test func aClientThatSawAThirdCertificateIsRefused() throws {
        var rebinding = SCRAMBindingTranslator(shown: [1], actual: [2], isStranger: false, user: [])
        let offer = ProtocolMessage("R", [0, 0, 0, 10] + SCRAM.boundMechanism + [0, 0]).bytes
        let first = SCRAM.firstMessage(SCRAM.boundMechanism, SCRAM.boundHeader + "n=,r=a".utf8).bytes
        let challenge = ProtocolMessage("R", [0, 0, 0, 11] + "r=ab,s=c,i=1".utf8).bytes
        let proof = [UInt8](repeating: 0, count: 32).base64
        let last = ProtocolMessage(
            "p", "c=".utf8 + (SCRAM.boundHeader + [3]).base64 + ",r=ab,p=".utf8 + proof
        ).bytes
        try offer.withUnsafeBytes { try rebinding.handle(fromServer: $0) }
        try first.withUnsafeBytes { try rebinding.handle(fromClient: $0) }
        try challenge.withUnsafeBytes { try rebinding.handle(fromServer: $0) }
        try rebinding.handle(nil)
        let refusal = #expect(throws: FatalClientError.self) {
            try last.withUnsafeBytes { try rebinding.handle(fromClient: $0) }
        }
        #expect(refusal?.message == "SCRAM channel binding check failed")
    }

    @Test func aClientThatWaitsInVainHearsTheReasonInsideTLS() throws {
        let impatient = try RunningProxy(holdSeconds: 0.1)
        try Self.giveKeys(to: impatient, from: data)
        try impatient.directive("hold reason=an election is running")
        let direct = ChosenPostgres.major >= 17 ? ["sslnegotiation=direct"] : []
        for way in ["", "sslmode=prefer", "ssl_max_protocol_version=TLSv1.2"] + direct {
            let said = try outcome(of: psql(way, through: impatient.port))
            #expect(said.contains("no writable primary at the moment: an election is running"), "\(said)")
        }
    }
}

import Config
import Supervision
import Testing

@testable import Control
@testable import matriarch

@Suite struct ConnectionURLTests {
    private let plain = ConnectionURL(
        hosts: ["10.0.0.1", "pg2.internal"].map { .init(address: $0) }, port: 5432, user: "app",
        database: "shop", timeout: .seconds(25))
    private let timeouts = "connect_timeout=25&tcp_user_timeout=0&tcp_user_timeout=10000"

    private func texts(_ url: ConnectionURL) -> [String] { URLFormat.allCases.map(url.text) }

    private func invocation(_ words: [String]) throws -> Invocation {
        guard case .run(let invocation) = try ArgumentParser.parse(words) else {
            throw UsageError(description: "\(words) is no command")
        }
        return invocation
    }

    @Test func withoutAPassword() {
        #expect(
            texts(plain) == [
                "postgresql://app@10.0.0.1:5432,pg2.internal:5432/shop?\(timeouts)",
                "postgresql://app@10.0.0.1:5432/shop",
                "jdbc:postgresql://10.0.0.1:5432,pg2.internal:5432/shop?user=app",
            ])
    }

    @Test func addressesOfIPv6AreInBrackets() {
        var url = plain
        (url.hosts, url.port) = (["fd00::1", "fd00::2"].map { .init(address: $0) }, 5434)
        #expect(
            texts(url) == [
                "postgresql://app@[fd00::1]:5434,[fd00::2]:5434/shop?\(timeouts)",
                "postgresql://app@[fd00::1]:5434/shop",
                "jdbc:postgresql://[fd00::1]:5434,[fd00::2]:5434/shop?user=app",
            ])
    }

    /// JDBC reads a bare `+` as a space, and `&` as the end of a value.
    @Test func specialCharactersArePercentEncoded() {
        var url = plain
        url.hosts.removeLast()
        (url.user, url.password, url.database) = ("a@b:c", "p+&= %#\t", "é/?-._~")
        let (user, password, database) = ("a%40b%3Ac", "p%2B%26%3D%20%25%23%09", "%C3%A9%2F%3F-._~")
        #expect(
            texts(url) == [
                "postgresql://\(user):\(password)@10.0.0.1:5432/\(database)?\(timeouts)",
                "postgresql://\(user):\(password)@10.0.0.1:5432/\(database)",
                "jdbc:postgresql://10.0.0.1:5432/\(database)?user=\(user)&password=\(password)",
            ])
    }

    @Test func singleNamesTheNearestMemberThatIsReachable() {
        func host(region: String?, down: [String] = []) -> String {
            var report = StatusReport(cluster: "main", node: "pg3")
            report.members = [("pg1", "iad"), ("pg2", "ams"), ("pg3", "iad"), ("pg4", "ams")].map {
                StatusReport.MemberStatus(
                    name: $0, state: .started, role: .replica, region: $1, voter: true, address: $0,
                    checks: .init(total: 3), reachable: !down.contains($0), createdSeconds: 1)
            }
            var url = plain
            url.hosts = ConnectionURL.hosts(report, nearTo: region)
            return String(url.text(.single).trimmingPrefix("postgresql://app@").prefix { $0 != ":" })
        }
        #expect(host(region: nil) == "pg3")
        #expect(host(region: "iad") == "pg3")
        #expect(host(region: "ams") == "pg2")
        #expect(host(region: "ams", down: ["pg2"]) == "pg4")
        #expect(host(region: "ams", down: ["pg2", "pg4"]) == "pg1")
    }

    @Test func behindAPoolerTheUserTimeoutIsOnlyAdvised() {
        var url = plain
        #expect(url.advice(.libpq)?.contains("append &keepalives_idle=5&") == true)
        url.isPooled = true
        #expect(url.text(.libpq).hasSuffix("/shop?connect_timeout=25"))
        #expect(url.advice(.libpq)?.contains("append &tcp_user_timeout=10000&keepalives_idle=5&") == true)
    }

    @Test func aProxyMemberCannotBeLostToItsOwnMachine() {
        var report = StatusReport(cluster: "main", node: "app1")
        report.members = [
            StatusReport.MemberStatus(
                name: "app1", state: .started, role: .proxy, region: "iad", voter: false, address: "app1",
                checks: .init(total: 3), reachable: true, createdSeconds: 1)
        ]
        var url = plain
        url.hosts = ConnectionURL.hosts(report, nearTo: nil)
        #expect(url.text(.libpq) == "postgresql://app@app1:5432/shop?connect_timeout=25")
        #expect(URLFormat.allCases.compactMap(url.advice).isEmpty)
    }

    @Test func libpqIsTheDefault() throws {
        #expect(URLFormat.chosen(by: try invocation(["url"])) == .libpq)
        #expect(URLFormat.chosen(by: try invocation(["attach", "shop", "--format=jdbc"])) == .jdbc)
    }

    @Test(arguments: ["db.example.com", "10.0.0.100", "fd00::1"]) func aHostIsNamed(_ name: String) throws {
        for words in [["url"], ["attach", "shop"]] {
            let hosts = ConnectionURL.hosts(namedBy: try invocation(words + ["--host", name]))
            #expect(hosts?.map(\.address) == [name])
        }
    }

    @Test(arguments: ["db.example.com:5432", "db:5432", "a,b", "a/b?c", "u@h", "two words"])
    func whatIsNoHostIsRefused(_ name: String) throws {
        #expect(ConnectionURL.hosts(namedBy: try invocation(["url", "--host", name])) == nil)
    }

    /// With no agent and no proxy port, a command that went any further would end with another code.
    @Test func anUnknownFormatIsRefusedBeforeAnythingIsDone() throws {
        var configuration = Configuration(machine: LocalMachine.facts)
        configuration.proxyPort = 0
        func codes(_ format: String) throws -> [ExitCode] {
            let (url, attach) = try (
                AgentClient(
                    socketPath: "/nonexistent", invocation: invocation(["url", "--format", format])),
                AgentClient(
                    socketPath: "/nonexistent", invocation: invocation(["attach", "a", "--format", format]))
            )
            return [
                URLCommand(conversation: url, configuration: configuration).run(),
                AccountCommand(conversation: attach, configuration: configuration).attach(),
            ]
        }
        #expect(try codes("odbc") == [.usage, .usage])
        #expect(try codes("single") == [.unreachable, .refused])
    }

    @Test(arguments: URLFormat.allCases)
    func theHintNamesTheOtherFormats(_ format: URLFormat) {
        for other in URLFormat.allCases {
            #expect(format.hint.contains("--format \(other.rawValue)") == (other != format))
            #expect(CommandTable.urlFormat.help.contains(other.rawValue))
        }
    }
}

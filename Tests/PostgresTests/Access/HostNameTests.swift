import Supervision
import TestSupport
import Testing

@testable import Postgres

/// Host names in access rules. PackageTests change a name's address, on a machine with its own /etc/hosts.
struct HostNameTests {
    @Test(arguments: [
        (".example.com", "is not supported"), ("10.1.2", "neither a host name"), ("a*b", "neither"),
    ])
    func whatIsNoHostNameIsRefused(_ name: String, _ reason: String) {
        #expect { try AccessPolicy.checked(rules: "host all all \(name) md5", ident: "") } throws: {
            "\($0)".contains(reason)
        }
    }

    @Test func theNumberOfNamesIsLimited() throws {
        func rules(_ count: Int) -> String { (1...count).map { "host all all app\($0) md5\n" }.joined() }
        #expect(try AccessPolicy.checked(rules: rules(64), ident: "").dependsOnAddress)
        #expect(throws: AccessError.self) { try AccessPolicy.checked(rules: rules(65), ident: "") }
    }

    @Test(.requiresPostgres) func aNameMeansTheSameThroughAProxyAsToPostgres() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let policy = try a.enforce("host all all LocalHost trust\nhost all all all password")
                for (client, method) in [("127.0.0.1", "trust"), ("10.9.8.7", "password")] {
                    #expect(try a.method(for: "ann", "x", from: try a.alias(of: client)) == method)
                    let question = AccessCheckRequest(user: "ann", database: "x", address: client, tls: false)
                    #expect(try a.postgres.decision(on: try #require(question), policy).method == method)
                }
                #expect(try a.method(for: "ann", "x", from: "127.0.0.1") == "trust")
                #expect(!a.report.hasDrifted)
            }
        }
    }
}

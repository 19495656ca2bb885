import Platform
import Testing

@testable import Postgres

struct AliasEntryTests {
    private func server(on address: String) -> PostgresInstance {
        PostgresInstance(
            dataDirectory: "/data", binDirectory: "/bin", runtimeDirectory: "/run", socketDirectory: "/run",
            port: 5433, listenAddresses: address, clusterName: "main", adminRole: "matriarch_admin")
    }

    @Test(arguments: [("*", "127.0.0.1"), ("0.0.0.0", "127.0.0.1"), ("10.0.0.2", "10.0.0.2")])
    func aServerThatListensOnIPv4NeedsNoOtherAddress(address: String, entry: String) {
        #expect(server(on: address).aliasEntry.description == "\(entry):5433")
        #expect(server(on: address).listenAddressesWithAliasEntry == address)
    }

    @Test func eachIPv6AddressGetsALoopbackAddressBelowTheAliases() {
        let entries = (1...200).map { server(on: "fd00::\($0)").aliasEntry }
        #expect(Set(entries).count == 200)
        #expect(entries.allSatisfy { $0.host.wholeMatch(of: #/127\.(\d\d?|1[01]\d|12[0-7])\..*/#) != nil })
        #expect(server(on: "fd00::1").listenAddressesWithAliasEntry == "fd00::1,\(entries[0].host)")
    }
}

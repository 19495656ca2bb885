import Config
import Consensus
import Platform
import Supervision
import TestSupport
import Testing

@testable import matriarchd

/// Where a cluster is bootstrapped, and whom the agent tells that the leadership is elsewhere.
@Suite struct PrimaryRegionTests {
    /// Of a node in `ams`.
    private func configuration(_ variables: [String: String] = [:]) throws -> Configuration {
        let machine = HostEnvironment(
            hostName: "pg4", addresses: ["10.0.0.4"], postgresBinDirectories: ["/usr/lib/postgresql/15/bin"],
            environment: ["MATRIARCH_REGION": "ams"].merging(variables) { _, given in given })
        let files = ConfigurationFileAccess(
            bytes: { _ in .failure(.missing) }, names: { _ in .failure(.missing) })
        let outcome = Configuration.read(ConfigurationSources(machine: machine, files: files))
        guard case .ok(let configuration, _) = outcome else { throw StartError("\(outcome)") }
        return configuration
    }

    /// What the node says of a cluster that is led from `scl`.
    private func news(_ configuration: Configuration) throws -> [String] {
        let settings = try configuration.nodeSettings()
        let home = Member(id: MemberID("pg1"), instance: "1", address: "10.0.0.1", region: "scl")
        let document = ClusterDocument(
            clusterID: "main-1", clusterName: "main", members: [home, settings.member],
            voters: Voters([home.id]), primaryRegion: "scl", lease: settings.lease,
            maximumLagOnFailover: 0, credentials: settings.credentials,
            synchronousMode: .automatic)
        var differences = LocalSettingDifferences(configuration, settings.credentials)
        return differences.news(document).map(\.text)
    }

    @Test func aMemberOfAnotherRegionHasNoWish() throws {
        let configuration = try configuration()
        #expect(try configuration.nodeSettings().wantedRegion == nil)
        #expect(try news(configuration) == [])
    }

    @Test func whoeverWroteItIsToldTheCommand() throws {
        let configuration = try configuration(["MATRIARCH_PRIMARY_REGION": "ams"])
        #expect(try configuration.nodeSettings().wantedRegion == "ams")
        let news = try news(configuration)
        #expect(news.count == 1 && news[0].contains("`matriarch region move ams`"), "\(news)")
    }

    @Test func aClusterIsFoundedInTheFoundersRegion() throws {
        #expect(try configuration().nodeSettings().primaryRegion == "ams")
        let elsewhere = try configuration(["MATRIARCH_PRIMARY_REGION": "scl"])
        #expect(try elsewhere.nodeSettings().primaryRegion == "scl")
    }

    @Test(arguments: ["primary_region": "scl", "node_kind": "witness"] as [String: String])
    func whoIsAloneAndCouldNeverFoundAClusterIsToldSo(_ key: String, _ value: String) throws {
        let state = try TemporaryDirectory("state")
        let place = ["MATRIARCH_STATE_DIRECTORY": state.path]
        try configuration(place).checkBootstrap()
        let alone = try configuration(place.merging(["MATRIARCH_\(key.uppercased())": value]) { $1 })
        let refusal = #expect(throws: StartError.self) { try alone.checkBootstrap() }
        #expect(refusal?.description.contains("\(key) = '\(value)'") == true)
        // A member goes by what its cluster says.
        try Files.replaceDurably(state.path + "/state.a", [], mode: 0o600)
        try alone.checkBootstrap()
    }
}

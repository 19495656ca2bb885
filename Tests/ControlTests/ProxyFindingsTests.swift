import Config
import Supervision
import Testing

@testable import Control
@testable import matriarchd

struct ProxyFindingsTests {
    @Test func addressRulesNeedTheProxyOfADataMember() {
        var security = SecurityConfiguration(key: "00")
        var configuration = Configuration(machine: LocalMachine.facts)
        (configuration.proxyPort, configuration.proxyReadonlyPort) = (0, 0)
        #expect(ProxyFindings.of(configuration, security).isEmpty)
        security.access = AccessPolicy(rules: "", ident: "", dependsOnAddress: true)
        #expect(ProxyFindings.of(configuration, security).map(\.severity) == [.alarm])
        configuration.proxyReadonlyPort = 5434
        #expect(ProxyFindings.of(configuration, security).isEmpty)
        configuration.proxyPoolerPort = 6432
        #expect(ProxyFindings.of(configuration, security).map(\.severity) == [.warning])
    }
}

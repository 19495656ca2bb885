import TestSupport
import Testing

@testable import Postgres

@Suite struct ManagedSettingsTests {
    /// Whoever does not find a setting there sets it in vain.
    @Test func theManualNamesEverySettingThatIsTheAgents() throws {
        let page = try ManualPage("docs/operate/parameters.md")
        let blocks = page.blocks.filter { $0.heading == "Managed parameters" }
        let block = try #require(blocks.last)
        let names = block.text.split(whereSeparator: \.isWhitespace).map(String.init)
        #expect(names == ManagedSettings.managedKeys.sorted())
    }
}

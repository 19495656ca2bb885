import TestSupport
import Testing

/// What people look for in a log by the manual's words stands there.
@Suite struct QuoteTests {
    @Test func refusalsAreQuotedAsTheLogHasThem() throws {
        let page = try SourceTree.read(SourceTree.root + "/docs/operate/troubleshooting.md")
        let sections = page.split(separator: "\n## ")
        let refusals = try #require(sections.first { $0.hasPrefix("A node is refused\n") })
        let quotes = refusals.matches(of: #/\n\| `([^`]+)` \|/#).map { String($0.1) }
        #expect(quotes.count > 4)
        let sources = SourceFile.programs.map(\.text)
        for quote in quotes {
            #expect(sources.contains { $0.has(quote) }, "nothing says '\(quote)'")
        }
    }
}

import TestSupport
import Testing

private let page = "Tests/SimulatorTests/Scenarios.md"

/// The list of failures and safeguards names tests and scripts; each of them must exist.
@Suite struct ScenarioTests {
    @Test func eachTestThatIsNamedExists() throws {
        let names = try SourceTree.read(SourceTree.root + "/" + page)
            .matches(of: #/`(\w+Tests)/(\w+)\.(\w+)`/#)
        #expect(names.count > 100)
        let files = SourceFile.swift(in: "Tests")
        for name in names {
            let isThere = files.contains { file in
                file.path.hasPrefix("Tests/\(name.1)/") && file.code.has("struct \(name.2)")
                    && file.code.has("func \(name.3)(")
            }
            #expect(isThere, "\(page): there is no \(name.1)/\(name.2).\(name.3)")
        }
    }

    /// A test names its rows in a comment, as in "row N" or "Rows N and M".
    @Test func eachRowOfTheCatalogueHasATestOrSaysWhyNot() throws {
        let rows = try SourceTree.read(SourceTree.root + "/" + page)
            .matches(of: #/(?m)^\| (\d+) \|.*\|([^|]*)\|$/#)
        #expect(rows.compactMap { Int($0.1) }.sorted() == Array(1...74))
        let named = Set(SourceFile.swift(in: "Tests").flatMap(Self.rows))
        for row in rows {
            let number = Int(row.1) ?? 0
            let hasReason = String(row.2).contains("No test of its own: ")
            #expect(named.contains(number) || hasReason, "\(page): no test names row \(number)")
        }
        #expect(named.isSubset(of: 1...74))
    }

    private static func rows(in file: SourceFile) -> [Int] {
        let lines = file.textLines(with: " row ", " rows ", "Row ", "Rows ", "(row").joined(separator: "\n")
        return lines.matches(of: #/\/\/.*?\b[Rr]ows? (\d+(?:(?:, | and )\d+)*)/#).flatMap { match in
            match.1.split { !$0.isNumber }.compactMap { Int($0) }
        }
    }

    @Test func eachScriptThatIsNamedExists() throws {
        let names = try SourceTree.read(SourceTree.root + "/" + page).matches(of: #/`([\w-]+\.txt)`/#)
        #expect(names.count > 100)
        for name in names {
            let isThere = ["ConsensusTests", "SupervisionTests"].contains {
                SourceTree.exists(SourceTree.root + "/Tests/\($0)/Scripts/\(name.1)")
            }
            #expect(isThere, "\(page): there is no script \(name.1)")
        }
    }
}

import Lab
import Testing

@testable import matriarch_lab

/// What `make compare` makes of its runs.
@Suite struct ComparisonTests {
    private static func line(_ product: String, _ away: String, _ strength: String, lost: Int = 0) -> String {
        "\(product)\t1.0\tmachine\tidle\t\(away)\t\(strength)\t\(lost)\n"
    }

    @Test func theDocsShowTheRecordedRuns() throws {
        let results = try Results.read()
        #expect(!results.runs.isEmpty)
        #expect(results.tablesByPath.keys.sorted() == ["README.md", "docs/comparison.md"])
        for (path, table) in results.tablesByPath {
            let page = try Checkout.read(path)
            let expected = try Results.placing(table, inFileAt: path)
            #expect(page == expected, "\(path) differs from the results: run matriarch-lab compare --report")
        }
        #expect(try Checkout.read(Results.chartPath) == results.chart)
        #expect(try Checkout.read(Results.path) == results.text)
        #expect(try Checkout.read(BorneStalls.path) == results.stalls.text)
    }

    @Test func theReadmeShowsTheMedianAndNotTheBestRun() throws {
        let lines = ["2700", "-", "1100"].map { Self.line("repmgr", $0, "-") }
        let table = try Results(lines.joined()).shortTable
        #expect(table.contains("| primary's machine lost, idle | **2.7** (1.1–never) |"))
    }

    @Test func aCellIsTheMedianWithItsRangeAndTheBestIsBoldWhoeverHasIt() throws {
        let ours = [("5000", "900"), ("7000", "-"), ("5100", "300")].map { Self.line("matriarch", $0, $1) }
        let table = try Results(ours.joined() + Self.line("repmgr", "450", "-", lost: 3)).table
        #expect(table.contains("| primary's machine lost, idle | 5.1 (5.0–7.0) | **0.45** (0.45–0.45) |"))
        #expect(table.contains("| primary's machine lost, idle | **0.90** (0.30–never) | never |"))
        #expect(table.contains("| 0 in 3 runs | 3 in 1 runs |"))
    }

    @Test func aPartReplacesOnlyItsOwnRuns() throws {
        var results = try Results(Self.line("matriarch", "1", "1") + Self.line("patroni", "2", "2"))
        results.replace(with: try Results(Self.line("patroni", "3", "3")).runs)
        #expect(results.runs.map(\.away) == [.milliseconds(1), .milliseconds(3)])
    }

    @Test(arguments: [(1, 0), (3, 3), (7, 4), (24, 20), (99, 30)])
    func theLongestStallIsFound(limit: Int, found: Int) throws {
        var stalls = BorneStalls()
        stalls.find(.network, of: Product.all[0], version: "2.0") { $0 <= .seconds(limit) }
        let rows = try BorneStalls(stalls.text).rows(of: Array(Product.all.prefix(2)))
        #expect(rows[0] == ["**Longest stall tolerated, in seconds**", "*version 2.0*", ""])
        #expect(rows[1] == [Stall.network.title, "**\(found)**", "not run"])
    }

    @Test func aBrokenLineIsNamed() {
        let error = #expect(throws: LabError.self) {
            try Results(Self.line("patroni", "2", "2") + Self.line("patroni", "soon", "2"))
        }
        #expect(error?.description.contains("line 2") == true)
    }
}

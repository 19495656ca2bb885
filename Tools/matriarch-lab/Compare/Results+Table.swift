import Lab

/// The comparison's tables, in Markdown: the full one for the docs, and a short one for the README.
extension Results {
    static let page = "docs/comparison.md"
    static let readme = "README.md"
    private static let (opening, closing) = ("<!-- written by make compare -->", "<!-- end -->")

    var table: String {
        var lines = [heading("Seconds without writes")]
        lines += rows(of: \.away, under: BenchmarkLoad.allCases)
        lines.append(heading("Seconds to full strength"))
        lines += rows(of: \.fullStrength, under: BenchmarkLoad.allCases)
        lines += stalls.rows(of: products)
        lines.append(["**Acknowledged writes lost**"] + products.map { lostWrites(of: $0) })
        return markdown(lines)
    }

    /// The README shows the write downtime of an idle cluster, and the stalls.
    var shortTable: String {
        var lines = [heading("Seconds without writes")]
        lines += rows(of: \.away, under: [.idle])
        lines += stalls.rows(of: products)
        return markdown(lines)
    }

    /// The table that belongs between the markers of each file, by the file's path.
    var tablesByPath: [String: String] { [Results.page: table, Results.readme: shortTable] }

    /// A group of rows begins with the versions that it measured, since groups are measured separately.
    static func cell(ofVersions versions: [String]) -> String {
        if versions.isEmpty { return "" }
        let list = Set(versions).sorted().joined(separator: ", ")
        return "*version \(list)*"
    }

    private func heading(_ title: String) -> [String] {
        let cells = products.map { product -> String in
            Results.cell(ofVersions: runs.filter { $0.product == product.key }.map(\.version))
        }
        return ["**\(title)**"] + cells
    }

    private func lostWrites(of product: Product) -> String {
        let own = runs.filter { $0.product == product.key }
        let lost = own.reduce(0) { $0 + $1.lost }
        return "\(lost) in \(own.count) runs"
    }

    private func markdown(_ body: [[String]]) -> String {
        let names: [String] = [""] + products.map(\.name)
        let lines: [[String]] = [names, names.map { _ in "---" }] + body
        return lines.map { "| " + $0.joined(separator: " | ") + " |" }.joined(separator: "\n")
    }

    /// The best median of each row is bold.
    private func rows(of time: (Run) -> Duration?, under loads: [BenchmarkLoad]) -> [[String]] {
        Compare.Fault.allCases.flatMap { fault in
            loads.compactMap { load in
                let summaries = products.map { summary($0, fault, load, of: time) }
                guard let best = summaries.compactMap({ $0?.median }).min() else { return nil }
                let cells = summaries.map { summary -> String in
                    guard let summary else { return "not run" }
                    if summary.least.isInfinite { return "never" }
                    let texts = [summary.median, summary.least, summary.most].map(Results.text(ofSeconds:))
                    let isBest = texts[0] == Results.text(ofSeconds: best)
                    return (isBest ? "**\(texts[0])**" : texts[0]) + " (\(texts[1])–\(texts[2]))"
                }
                return ["\(fault.title), \(load.title)"] + cells
            }
        }
    }

    /// Returns the text of the file at `path`, with `table` in place of what is between the markers.
    static func placing(_ table: String, inFileAt path: String) throws -> String {
        let page = try Checkout.read(path)
        guard let start = page.firstRange(of: Results.opening),
            let end = page[start.upperBound...].firstRange(of: Results.closing)
        else { throw LabError("\(path) lacks the lines \(Results.opening) and \(Results.closing)") }
        return page[..<start.upperBound] + "\n" + table + "\n" + page[end.lowerBound...]
    }
}

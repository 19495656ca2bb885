import Lab

/// The comparison's table, in Markdown.
extension Results {
    static let page = "docs/comparison.md"
    private static let (opening, closing) = ("<!-- written by make compare -->", "<!-- end -->")

    var table: String {
        let heads = products.map { product in
            let versions = Set(runs.filter { $0.product == product.key }.map(\.version)).sorted()
            return "\(product.name) (\(versions.joined(separator: ", ")))"
        }
        let lost = products.map { product in
            let own = runs.filter { $0.product == product.key }
            return "\(own.reduce(0) { $0 + $1.lost }) in \(own.count) runs"
        }
        let blank = products.map { _ in "" }
        var lines = [[""] + heads, ["---"] + products.map { _ in "---" }]
        lines += [["**Seconds without writes**"] + blank] + rows(of: \.away)
        lines += [["**Seconds to full strength**"] + blank] + rows(of: \.fullStrength)
        lines += stalls.rows(of: products) + [["**Acknowledged writes lost**"] + lost]
        return lines.map { "| " + $0.joined(separator: " | ") + " |" }.joined(separator: "\n")
    }

    /// The best median of each row is bold.
    private func rows(of time: (Run) -> Duration?) -> [[String]] {
        Compare.Fault.allCases.flatMap { fault in
            BenchmarkLoad.allCases.compactMap { load in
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

    func placingTable(in page: String) throws -> String {
        guard let start = page.firstRange(of: Results.opening),
            let end = page[start.upperBound...].firstRange(of: Results.closing)
        else { throw LabError("\(Results.page) lacks the lines \(Results.opening) and \(Results.closing)") }
        return page[..<start.upperBound] + "\n" + table + "\n" + page[end.lowerBound...]
    }
}

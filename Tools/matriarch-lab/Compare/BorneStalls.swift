import Lab

/// The longest stall of each kind that each product tolerates, as kept in `benchmarks/compare/stalls.tsv`.
struct BorneStalls: Equatable {
    static let path = "benchmarks/compare/stalls.tsv"
    private static let head = "product\tstall\ttolerated_s\tversion"
    /// In seconds. Three tries find the longest.
    private static let lengths = [2, 3, 4, 8, 15, 20, 30]

    /// By the first two columns.
    private var seconds: [String: Int] = [:]
    /// The version of the product that was measured, by the same keys.
    private var versions: [String: String] = [:]

    init() {}

    init(_ text: String) throws {
        for (index, line) in text.split(whereSeparator: \.isNewline).enumerated() where line != Self.head {
            let cells = line.split(separator: "\t")
            guard cells.count == 4, let borne = Int(cells[2]) else {
                throw LabError("\(Self.path), line \(index + 1): expected \(Self.head)")
            }
            seconds["\(cells[0])\t\(cells[1])"] = borne
            versions["\(cells[0])\t\(cells[1])"] = String(cells[3])
        }
    }

    var text: String {
        let lines = seconds.map { key, length -> String in
            let version = versions[key] ?? "unknown"
            return "\(key)\t\(length)\t\(version)"
        }
        return ([Self.head] + lines.sorted()).joined(separator: "\n") + "\n"
    }

    mutating func find(
        _ stall: Stall, of product: Product, version: String, bears: (Duration) throws -> Bool
    ) rethrows {
        var (open, longest) = (Self.lengths[...], 0)
        while !open.isEmpty {
            let middle = open.startIndex + open.count / 2
            let isBorne = try bears(.seconds(open[middle]))
            if isBorne { longest = open[middle] }
            open = isBorne ? open[(middle + 1)...] : open[..<middle]
        }
        seconds["\(product.key)\t\(stall)"] = longest
        versions["\(product.key)\t\(stall)"] = version
    }

    func rows(of products: [Product]) -> [[String]] {
        if seconds.isEmpty { return [] }
        let rows = Stall.allCases.map { stall in
            let found = products.map { seconds["\($0.key)\t\(stall)"] }
            let best = found.compactMap { $0 }.max()
            return [stall.title] + found.map { $0.map { $0 == best ? "**\($0)**" : "\($0)" } ?? "not run" }
        }
        let measured = products.map { product -> String in
            Results.cell(ofVersions: Stall.allCases.compactMap { versions["\(product.key)\t\($0)"] })
        }
        let heading: [String] = ["**Longest stall tolerated, in seconds**"] + measured
        return [heading] + rows
    }
}

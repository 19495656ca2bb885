import Lab

/// The comparison's chart, in SVG: a panel of bars for each fault and measure, each on a scale of its own.
extension Results {
    static let chartPath = "docs/comparison.svg"

    private struct Column {
        var title: String
        var load: BenchmarkLoad
        var time: (Run) -> Duration?
    }

    /// Widths and heights in pixels.
    private static let (nameWidth, panelWidth, barWidth, lineHeight) = (140, 250, 180.0, 18)

    var chart: String {
        let columns = [
            Column(title: "Without writes, idle", load: .idle, time: \.away),
            Column(title: "Without writes, under load", load: .pgbench, time: \.away),
            Column(title: "To full strength, under load", load: .pgbench, time: \.fullStrength),
        ]
        let left = { Results.nameWidth + $0 * Results.panelWidth }
        var parts = columns.enumerated().map { Results.label($1.title, x: left($0), y: 24, isBold: true) }
        var top = 34
        for fault in Compare.Fault.allCases where runs.contains(where: { $0.fault == fault }) {
            parts.append(Results.label(fault.title, x: 10, y: top + 14, isBold: true))
            top += Results.lineHeight + 2
            for (line, product) in products.enumerated() {
                parts.append(Results.label(product.name, x: 10, y: top + line * Results.lineHeight + 12))
            }
            for (place, column) in columns.enumerated() {
                parts += panel(fault, column, x: left(place), y: top)
            }
            top += products.count * Results.lineHeight + 10
        }
        let legend = "Bars are medians, lines are ranges. Shorter is better. Each panel has its own scale."
        parts.append(Results.label(legend, x: 10, y: top + 12))
        let size = "width=\"\(left(columns.count))\" height=\"\(top + 24)\""
        return """
            <svg xmlns="http://www.w3.org/2000/svg" \(size) font-family="sans-serif" font-size="12">
            <title>Seconds without writes and to full strength, by fault and product</title>
            <rect \(size) fill="#fff"/>
            \(parts.joined(separator: "\n"))
            </svg>

            """
    }

    private func panel(_ fault: Compare.Fault, _ column: Column, x: Int, y: Int) -> [String] {
        let summaries = products.map { summary($0, fault, column.load, of: column.time) }
        let finite = summaries.compactMap { $0 }.flatMap { [$0.median, $0.most] }.filter(\.isFinite)
        let scale = Results.barWidth / max(finite.max() ?? 0, 0.001)
        func length(_ seconds: Double) -> Int { max(1, Int(min(seconds * scale, Results.barWidth))) }
        return summaries.enumerated().flatMap { line, summary -> [String] in
            let top = y + line * Results.lineHeight
            guard let summary, summary.median.isFinite else {
                return [Results.label(summary == nil ? "not run" : "never", x: x, y: top + 12)]
            }
            let colour = products[line].key == "matriarch" ? "#1f6feb" : "#aab2bb"
            let (from, to) = (x + length(summary.least), x + length(summary.most))
            return [
                #"<rect x="\#(x)" y="\#(top + 1)" width="\#(length(summary.median))" height="14" "#
                    + #"fill="\#(colour)"/>"#,
                ##"<path d="M\##(from) \##(top + 8)H\##(to)" stroke="#24292f"/>"##,
                Results.label(Results.text(ofSeconds: summary.median) + " s", x: to + 5, y: top + 12),
            ]
        }
    }

    private static func label(_ text: String, x: Int, y: Int, isBold: Bool = false) -> String {
        #"<text x="\#(x)" y="\#(y)"\#(isBold ? #" font-weight="bold""# : "")>\#(text)</text>"#
    }
}

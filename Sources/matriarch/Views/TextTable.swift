import Platform

/// Formats rows of text as a table. Each column is as wide as its widest cell, and the columns are separated
/// by two spaces.
enum TextTable {
    static func lines(_ rows: [[String]]) -> [String] {
        let rows = rows.map { $0.map { StandardOutput.visible($0) } }
        let widths = (rows.first ?? []).indices.map { column in
            rows.map { TerminalFormatter.length(of: $0[column]) }.max() ?? 0
        }
        return rows.map { row in
            let last = row.count - 1
            let cells = zip(row, widths).enumerated().map { column, cell in
                column == last ? cell.0 : padded(cell.0, to: cell.1)
            }
            return cells.joined(separator: "  ")
        }
    }

    static func padded(_ text: String, to width: Int) -> String {
        text + String(repeating: " ", count: max(0, width - TerminalFormatter.length(of: text)))
    }
}

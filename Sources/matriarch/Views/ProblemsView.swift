import Supervision

/// Formats a list of the cluster's problems as text. Each problem is followed by its consequences and its
/// remedy.
struct ProblemsView {
    let problems: [Problem]
    let screen: TerminalFormatter

    static let indent = String(repeating: " ", count: 9)

    var lines: [String] {
        problems.flatMap { problem in
            let name = "\(problem.kind), for \(StatusView.age(problem.ageMilliseconds)): "
            let text = (problem.severity == .alarm ? name : "") + problem.cause
            return screen.wrap(text, behind: screen.label(problem.severity))
                + problem.consequences.flatMap { screen.wrap($0.cause, behind: Self.indent + "also: ") }
                + screen.wrap(problem.remedy, behind: Self.indent + "→ ")
        }
    }
}

extension TerminalFormatter {
    func label(_ severity: DiagnosticFinding.Severity) -> String {
        let colour: Colour =
            switch severity {
            case .alarm: .bad
            case .warning: .warning
            case .note, .ok: .faint
            }
        return TextTable.padded(paint(severity.rawValue, colour), to: ProblemsView.indent.count)
    }
}

import Supervision

/// Formats the output of `matriarch doctor`. The most severe findings come first, and the checks that passed
/// are summarized in one line.
struct DoctorView {
    let findings: [DiagnosticFinding]
    let screen: TerminalFormatter

    var text: String {
        let wrong = findings.filter { $0.severity > .ok }
        let ordered = DiagnosticFinding.Severity.allCases.reversed().flatMap { severity in
            wrong.filter { $0.severity == severity }
        }
        var lines = ordered.flatMap(describe)
        if !lines.isEmpty { lines.append("") }
        // A subject is not listed as OK if another check or another member has found something about it.
        let well = findings.filter { finding in !wrong.contains { $0.subject == finding.subject } }
        let subjects = well.map(\.subject).reduce(into: [String]()) { if !$0.contains($1) { $0.append($1) } }
        if !subjects.isEmpty { lines += screen.wrap(subjects.joined(separator: ", "), behind: "OK: ") }
        lines.append(screen.paint(verdict, problemCount == 0 ? .good : .bad))
        return lines.joined(separator: "\n") + "\n"
    }

    /// The last line of the output, which says how many problems need attention. It also serves as the error
    /// message when `doctor` exits with 1.
    var verdict: String {
        let problems =
            switch problemCount {
            case 0: "No problems need attention"
            case 1: "1 problem needs attention"
            default: "\(problemCount) problems need attention"
            }
        guard findings.contains(where: { $0.isAdvice == true }) else { return problems }
        return problemCount == 0
            ? problems + ". Check that the warnings above describe a setup that you intended"
            : problems + ". The other warnings describe a setup that may be intentional"
    }

    private var problemCount: Int { findings.count(where: \.needsOperator) }

    private func describe(_ finding: DiagnosticFinding) -> [String] {
        let text = "\(finding.node), \(finding.subject): \(finding.text)"
        return screen.wrap(text, behind: screen.label(finding.severity))
            + (finding.remedy.map { screen.wrap($0, behind: ProblemsView.indent + "→ ") } ?? [])
    }
}

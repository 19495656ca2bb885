internal import Supervision

/// Renders the list of current alarms and warnings on the status page.
extension StatusPage {
    func problemList() -> HTML {
        let items = (isValid ? report.status.problemList : []).map { problem -> HTML in
            let consequences: [HTML] = problem.consequences.map { "<p class=\"soft\">Also: \($0.cause)</p>" }
            let age = Duration.milliseconds(problem.ageMilliseconds).roughly
            return """
                <li class="\(problem.severity.rawValue)"><small>\(problem.severity.rawValue): \
                \(problem.kind), for \(age)</small><p>\(withCode(problem.cause))</p>\(consequences)
                <p class="remedy">What to do: \(withCode(problem.remedy))</p></li>
                """
        }
        return "<ul id=\"problems\" aria-label=\"Problems\">\(items)</ul>"
    }

    private func withCode(_ text: String) -> [HTML] {
        text.split(separator: "`", omittingEmptySubsequences: false).enumerated().map { index, part in
            index.isMultiple(of: 2) ? "\(String(part))" : "<code>\(String(part))</code>"
        }
    }
}

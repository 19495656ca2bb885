internal import Platform
internal import Supervision

/// `/flycheck/…`: a line for each thing that was looked at, as Fly's own images answer.
enum FlyChecks {
    static func postgres(_ report: HTTPReport, _ request: HTTPRequest) -> HTTPResponse {
        answer(report, request) { $0.postgres(at: $1) }
    }

    static func machine(_ report: HTTPReport, _ request: HTTPRequest) -> HTTPResponse {
        answer(report, request) { $0.machine(at: $1) }
    }

    /// The bare word that Fly's machinery reads. 500 for a role that is not certain.
    static func role(_ report: HTTPReport, _ request: HTTPRequest) -> HTTPResponse {
        guard report.isValid(at: request.now) else { return .text(500, "unknown") }
        let line = report.checks.role(at: request.now)
        return .text(line.isPassing ? 200 : 500, line.text)
    }

    private static func answer(
        _ report: HTTPReport, _ request: HTTPRequest, _ look: (Checks, Instant) -> [CheckLine]
    ) -> HTTPResponse {
        let began = BootClock.now()
        let silence = CheckLine("agent", HTTPReport.silence, isPassing: false)
        let isValid = report.isValid(at: request.now)
        let lines = isValid ? look(report.checks, request.now) : [silence]
        let took = began.elapsed
        let text = lines.map { line in
            let mark = line.isPassing ? "✓" : "✗"
            return
                "[\(mark)] \(line.name): \(line.text) (\(Figures.duration(line.took ?? took)))"
        }
        return .text(lines.allSatisfy(\.isPassing) ? 200 : 500, text.joined(separator: "\n"))
    }
}

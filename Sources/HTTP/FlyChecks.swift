internal import Platform
internal import Supervision

/// Answers the `/flycheck/…` health checks in the format of Fly.io's Postgres images, with one line of text
/// for each check.
enum FlyChecks {
    static func postgres(_ report: AgentStateSnapshot, _ request: HTTPRequest) -> HTTPResponse {
        answer(report, request) { $0.postgres(at: $1) }
    }

    static func machine(_ report: AgentStateSnapshot, _ request: HTTPRequest) -> HTTPResponse {
        answer(report, request) { $0.machine(at: $1) }
    }

    /// Returns the node's role as a single word, which is the format that Fly.io's platform reads. The status
    /// is 500 if the role is not certain.
    static func role(_ report: AgentStateSnapshot, _ request: HTTPRequest) -> HTTPResponse {
        guard report.isValid(at: request.now) else { return .text(500, "unknown") }
        let line = report.checks.role(at: request.now)
        return .text(line.isPassing ? 200 : 500, line.text)
    }

    private static func answer(
        _ report: AgentStateSnapshot, _ request: HTTPRequest, _ look: (HealthChecks, Instant) -> [CheckLine]
    ) -> HTTPResponse {
        let began = BootClock.now()
        let silence = CheckLine("agent", AgentStateSnapshot.silence, isPassing: false)
        let isValid = report.isValid(at: request.now)
        let lines = isValid ? look(report.checks, request.now) : [silence]
        let took = began.elapsed
        let text = lines.map { line in
            let mark = line.isPassing ? "✓" : "✗"
            return
                "[\(mark)] \(line.name): \(line.text) (\(NumberFormatting.duration(line.took ?? took)))"
        }
        return .text(lines.allSatisfy(\.isPassing) ? 200 : 500, text.joined(separator: "\n"))
    }
}

import Consensus
import Control
import Supervision

/// The failing lines of a member's health checks, for `matriarch doctor`. Only its own agent knows them.
enum CheckFindings {
    private static let subject = "checks"

    static func of(_ checks: Checks, member: StatusReport.Line, at now: Instant) -> [Finding] {
        func findings(_ check: Checks.Name, _ lines: [CheckLine], remedy: String) -> [Finding] {
            lines.filter { !$0.isPassing }.map { line in
                let text = "check \(check.rawValue) fails: \(line.name): \(line.text)"
                return Finding(.warning, subject, text, remedy: remedy, node: member.name)
            }
        }
        // The member's reason is a finding already, and the lines about Postgres would repeat it.
        let postgres = member.reason == nil ? checks.postgres(at: now) : []
        return findings(.pg, postgres, remedy: "matriarch explain \(member.name)")
            + findings(.vm, checks.machine(at: now), remedy: "reduce the load there, or enlarge the machine")
    }

    /// The findings of the status, without those that only name a check whose lines are among `found`.
    /// A member that does not answer, or whose agent is too old to send the lines, keeps that finding.
    static func cluster(_ status: StatusReport, beside found: [Finding]) -> [Finding] {
        let explained = Set(found.filter { $0.subject == subject }.map(\.node))
        var status = status
        for (index, member) in status.members.enumerated()
        where member.reason == nil && explained.contains(member.name) {
            status.members[index].checks = .init(total: member.checks.total)
        }
        // Without those checks the status would call all members healthy.
        return status.findings.filter { explained.isEmpty || $0.severity != .ok || $0.subject != "cluster" }
    }
}

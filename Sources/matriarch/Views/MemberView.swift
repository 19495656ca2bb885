import Platform
import Supervision

/// Formats the human-readable output of `matriarch status NODE`. It shows everything that the status contains
/// about one member, with one property on each line.
struct MemberView {
    let member: StatusReport.MemberStatus
    let status: StatusView

    var lines: [String] {
        func list(_ names: [String]) -> String? { names.isEmpty ? nil : names.joined(separator: ", ") }
        let facts: [(String, String?)] = [
            ("Member", "\(member.name) of cluster \(status.report.cluster)"), ("State", status.state(member)),
            ("Role", status.role(member)), ("Ready", member.notReady.isEmpty ? "yes" : "no"),
            ("Checks", "\(member.checks.total) total, \(member.checks.passing) passing"),
            ("Region", member.region), ("Zone", member.zone),
            ("Address", "\(member.address), port \(member.postgresPort)"),
            ("Votes", member.voter ? "yes" : "no"), ("Tags", list(member.tags)),
            ("Upstream", member.upstream),
            ("Sync state", member.role == .replica ? status.syncState(member) : nil),
            ("Timeline", member.timeline.map(String.init)), ("LSN", member.lsn.map { "\($0)" }),
            ("Lag", member.lagBytes == nil ? nil : status.lag(member)),
            ("Fullest disk", member.diskPercent.map { "\($0)%" }),
            ("Free for WAL", member.walFreeBytes.map { "\($0.byteSize)" }), ("PostgreSQL", member.version),
            ("matriarchd", member.agentVersion), ("Created", member.created),
            ("Updated", status.updated(member)),
        ]
        let remarks = ProblemsView(
            problems: status.report.problems(about: member.name), screen: status.screen
        ).lines
        return TextTable.lines(facts.compactMap { name, value in value.map { [name, $0] } })
            + (remarks.isEmpty ? [] : [""] + remarks)
    }
}

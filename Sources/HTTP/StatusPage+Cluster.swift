internal import Platform
internal import Supervision

/// Renders two sections of the status page: the members, grouped by region, and the recent events.
extension StatusPage {
    var cluster: HTML {
        let home = report.status.primaryRegion
        let regions = Set(report.status.members.map(\.region)).sorted { left, right in
            (left != home ? 1 : 0, left) < (right != home ? 1 : 0, right)
        }
        let fields = regions.map { region -> HTML in
            let members = report.status.members.filter { $0.region == region }
            let note: HTML = region == home ? " <span>primary region</span>" : .none
            return """
                <section class="field\(region == home ? " home" : "")"><h2>\(region)\(note)</h2>
                <ul>\(members.map(node))</ul></section>

                """
        }
        return "<section id=\"members\" aria-label=\"Members\">\(fields)</section>"
    }

    private func node(_ line: StatusReport.MemberStatus) -> HTML {
        let isPrimary = line.name == report.status.primary
        let isFollowing = !isPrimary && line.role == .replica && line.serving
        let follows: HTML = isFollowing ? " data-follows=\"\(upstream(line) ?? "")\"" : .none
        let version = line.version.map { ", Postgres \($0)" } ?? ""
        let classes = "node \(tone(line))\(isPrimary ? " primary" : "")"
        return """
            <li id="node-\(line.name)" class="\(classes)" \
            data-role="\(isPrimary ? "primary" : line.role.rawValue)" \
            data-lag="\(line.lagBytes.map(String.init) ?? "")" data-lsn="\(line.lsn?.bytes ?? 0)"\(follows)>
            <span class="role">\(role(line, isPrimary))</span>
            <h3><a id="to-\(line.name)" href="\(address(line))">\(line.name)</a></h3>
            <p>\(doing(line, isPrimary))</p>
            <p class="soft">\(line.voter ? "voter" : "non-voter")\(version)</p>
            <div class="curve"></div></li>

            """
    }

    /// Returns the URL of the status page that the given member serves.
    private func address(_ line: StatusReport.MemberStatus) -> String {
        let host = line.address.contains(":") ? "[\(line.address)]" : line.address
        return "http://\(host):\(report.port)/ui"
    }

    private func tone(_ line: StatusReport.MemberStatus) -> String {
        if report.status.problems(about: line.name).contains(where: { $0.severity == .alarm }) {
            return "bad"
        }
        return line.serving ? "good" : "wait"
    }

    /// Returns the name of the member from which the given standby streams WAL. That is the primary, unless
    /// the standby streams from a cascading standby.
    private func upstream(_ line: StatusReport.MemberStatus) -> String? {
        line.upstream ?? report.status.primary
    }

    private func role(_ line: StatusReport.MemberStatus, _ isPrimary: Bool) -> String {
        if isPrimary { return "primary" }
        return line.role == .none ? line.state.rawValue : line.role.rawValue
    }

    private func doing(_ line: StatusReport.MemberStatus, _ isPrimary: Bool) -> String {
        if !line.reachable {
            return line.ageMilliseconds.map { "last seen \(age($0)) ago" }
                ?? "not seen since this agent started"
        }
        if isPrimary { return report.status.writable ? "accepts writes" : "does not accept writes" }
        switch line.role {
        case .witness: return "votes in elections, but holds no data"
        case .proxy: return "routes clients to the cluster"
        case .replica where line.serving:
            let behind = line.lagBytes.map { $0 == 0 ? "up to date" : "\($0.byteSize) behind" }
            return "follows \(upstream(line) ?? "the primary"), \(behind ?? "lag not known")"
        case .replica: return "is not streaming"
        case .primary, .none: return line.state.rawValue
        }
    }

    private func age(_ milliseconds: Int64) -> String {
        let seconds = milliseconds / 1000
        switch seconds {
        case ..<120: return "\(seconds) s"
        case ..<7200: return "\(seconds / 60) min"
        default: return "\(seconds / 3600) h"
        }
    }

    // MARK: Recent events

    private static let eventsShown = 15

    /// The section with the most recent events, newest first. Refused commands are left out because they
    /// changed nothing; `matriarch events` still lists them.
    var events: HTML {
        let history = report.clusterEvents().filter { $0.kind != EventKind.refused.rawValue }
        let newest = history.suffix(Self.eventsShown).reversed().map { event -> HTML in
            let phases = event.phases.map {
                "\($0.label) \(NumberFormatting.short(($0.milliseconds / 10).rounded() / 100)) s"
            }
            let detail: HTML = phases.isEmpty ? .none : "<small>\(phases.joined(separator: ", "))</small>"
            return """
                <li><time datetime="\(event.time)" title="\(event.time)">\
                \(event.time.dropFirst(11).prefix(8)) UTC</time>\
                <span class="\(event.level)">\(event.text)\(detail)</span><i>\(event.node)</i></li>

                """
        }
        let list: HTML = newest.isEmpty ? "<p class=\"soft\">No events yet.</p>" : "<ol>\(newest)</ol>"
        return "<section id=\"events\"><h2>Recent events</h2>\(list)</section>"
    }
}

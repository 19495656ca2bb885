import Control
import Platform
import Supervision

/// Formats the human-readable output of `matriarch status`: a few lines about the cluster, followed by a
/// table with one line for each member.
struct StatusView {
    let report: StatusReport
    let screen: TerminalFormatter
    /// Whether `--wide` was given. The table then also has the `wideColumns`, and keeps all columns even on a
    /// narrow screen.
    var isWide = false

    /// One column of the table of members. If the screen is too narrow, the columns with the lowest
    /// `displayPriority` are dropped first.
    private struct Column: Sendable {
        let title: String
        let displayPriority: Int
        let cell: @Sendable (StatusReport.MemberStatus, StatusView) -> String
    }

    private static let columns = [
        Column(title: "ID", displayPriority: 10) { line, _ in line.name },
        Column(title: "STATE", displayPriority: 9) { line, view in view.state(line) },
        Column(title: "ROLE", displayPriority: 8) { line, view in view.role(line) },
        Column(title: "REGION", displayPriority: 5) { line, _ in line.region },
        Column(title: "CHECKS", displayPriority: 4) { line, _ in
            "\(line.checks.total) total, \(line.checks.passing) passing"
        },
        Column(title: "LAG", displayPriority: 7) { line, view in view.lag(line) },
        Column(title: "TIMELINE", displayPriority: 3) { line, _ in line.timeline.map(String.init) ?? "-" },
        Column(title: "VERSION", displayPriority: 2) { line, _ in line.version ?? "-" },
        Column(title: "CREATED", displayPriority: 1) { line, view in
            // On a terminal, the column shows only the date, to save space. Output to a pipe or file has the
            // full timestamp.
            line.created.map { view.screen.width == nil ? $0 : String($0.prefix(10)) } ?? "-"
        },
        Column(title: "UPDATED", displayPriority: 6) { line, view in view.updated(line) },
    ]

    private static let wideColumns = [
        Column(title: "ADDRESS", displayPriority: 0) { line, _ in line.address },
        Column(title: "LSN", displayPriority: 0) { line, _ in line.lsn.map { "\($0)" } ?? "-" },
        Column(title: "SYNC", displayPriority: 0) { line, view in view.syncState(line) },
    ]

    var lines: [String] {
        let problems = ProblemsView(problems: report.problemList, screen: screen).lines
        return summary + [""] + table + (problems.isEmpty ? [] : [""] + problems)
    }

    // MARK: the cluster

    private var summary: [String] {
        var lines = ["Cluster \(report.cluster), primary region \(report.primaryRegion ?? "not known yet")"]
        let primary = report.primary ?? "none"
        let writable = report.writable ? screen.paint("writable", .good) : screen.paint("not writable", .bad)
        var second = "Primary \(primary) (\(writable)), term \(report.term)"
        if let timeline = report.timeline { second += ", timeline \(timeline)" }
        if let left = report.leaseLeftMilliseconds { second += ", lease left \(StatusView.seconds(left))" }
        lines += screen.wrap(report.sourceSummary.map { "Standby cluster: " + $0 } ?? second, behind: "")
        lines += screen.wrap(synchronous + (report.paused ? ", " + paused : ""), behind: "")
        if report.leader == nil, report.document != nil {
            let warning =
                "\(report.node) has no contact with a Raft leader: the other members are shown in "
                + "their last known state"
            lines += screen.wrap(screen.paint(warning, .bad), behind: "")
        }
        if let target = report.switchoverTo { lines.append("Switchover to \(target) under way") }
        for command in report.scheduled ?? [] {
            lines += screen.wrap("\(command.text) at \(command.date)", behind: "Scheduled: ")
        }
        if let reason = report.reason, report.problemList.isEmpty {
            lines += screen.wrap("\(report.node) is waiting (rule \(report.rule)): \(reason)", behind: "")
        }
        return lines + upgrade + backups
    }

    private var synchronous: String {
        let how = report.synchronous
        let mode = "Synchronous mode \(how.mode)"
        if how.need == 0 { return mode }
        return mode + ": commits wait for \(how.need) of \(how.standbys.joined(separator: ", "))"
    }

    private var paused: String {
        let left =
            report.pausedMillisecondsLeft.map { ", \(StatusView.seconds($0)) left" }
            ?? " until `matriarch resume`"
        return screen.paint("PAUSED", .bad) + left + ": no automatic failover"
    }

    private var upgrade: [String] {
        guard let upgrade = report.upgrade else { return [] }
        let isMoving = upgrade.phase.isUndecided || upgrade.phase.holdsClients
        return (isMoving ? [upgrade.summary] : upgrade.warnings).flatMap {
            screen.wrap($0, behind: "Upgrade: ")
        }
    }

    private var backups: [String] {
        (report.backupSummary.map { screen.wrap("Backups \($0)", behind: "") } ?? [])
            + (report.archiveSummary.map { screen.wrap("Archive: \($0)", behind: "") } ?? [])
    }

    // MARK: the members

    private var table: [String] {
        let groups = regions.map { region in report.members.filter { $0.region == region } }
        let rows = groups.flatMap(\.self)
        var columns = StatusView.columns + (isWide ? StatusView.wideColumns : [])
        var table = lines(columns, rows)
        while !isWide, let width = screen.width, columns.count > 3,
            table.contains(where: { TerminalFormatter.length(of: $0) > width })
        {
            let least = columns.map(\.displayPriority).min()
            columns.removeAll { $0.displayPriority == least }
            table = lines(columns, rows)
        }
        var lines = [table[0]]
        var next = 1
        for group in groups {
            // Regions are separated by an empty line only on a terminal, because scripts expect one line for
            // each member and nothing in between.
            if next > 1, screen.width != nil { lines.append("") }
            lines += table[next..<next + group.count]
            next += group.count
        }
        return (isWide ? lines : lines.map(screen.cut)) + rows.compactMap(cascade)
    }

    private func lines(_ columns: [Column], _ members: [StatusReport.MemberStatus]) -> [String] {
        TextTable.lines([columns.map(\.title)] + members.map { line in columns.map { $0.cell(line, self) } })
    }

    /// The names of the cluster's regions. The primary's region comes first, and the others follow in
    /// alphabetical order.
    private var regions: [String] {
        let others = Set(report.members.map(\.region)).subtracting([report.primaryRegion ?? ""]).sorted()
        return [report.primaryRegion ?? ""] + others
    }

    private func cascade(_ member: StatusReport.MemberStatus) -> String? {
        guard member.role == .replica, member.serving, let upstream = member.upstream,
            upstream != report.primary ?? upstream, isWide || member.taggedSource != nil
        else { return nil }
        return "  \(member.name): streams from \(upstream)"
    }

    /// Returns `quorum` for a synchronous standby and `async` for any other standby, like the column
    /// `sync_state` of `pg_stat_replication`. Returns `-` for a member that is not a standby.
    func syncState(_ member: StatusReport.MemberStatus) -> String {
        if report.synchronous.need > 0, report.synchronous.standbys.contains(member.name) { return "quorum" }
        return member.role == .replica ? "async" : "-"
    }

    func state(_ member: StatusReport.MemberStatus) -> String {
        let worst = report.problems(about: member.name).map(\.severity).max()
        let colour: TerminalFormatter.Colour = worst == .alarm ? .bad : worst == .warning ? .warning : .good
        return screen.paint(member.state.rawValue, colour)
    }

    func role(_ member: StatusReport.MemberStatus) -> String {
        member.role == .primary ? screen.paint("primary", .strong) : member.role.rawValue
    }

    func lag(_ member: StatusReport.MemberStatus) -> String {
        guard let bytes = member.lagBytes else { return "-" }
        if bytes == 0 { return "0" }
        guard let seconds = member.lagSeconds, seconds >= 1 else { return bytes.byteSize }
        return bytes.byteSize + ", " + StatusView.age(Int64(seconds * 1000))
    }

    func updated(_ member: StatusReport.MemberStatus) -> String {
        guard let age = member.ageMilliseconds else { return "never" }
        if !member.reachable { return "last seen \(StatusView.age(age)) ago" }
        return screen.width == nil ? member.updated ?? "-" : "\(StatusView.age(age)) ago"
    }

    private static func seconds(_ milliseconds: Int64) -> String {
        "\(milliseconds / 1000).\(milliseconds % 1000 / 100) s"
    }

    static func age(_ milliseconds: Int64) -> String {
        let seconds = milliseconds / 1000
        if seconds < 10 { return self.seconds(milliseconds) }
        if seconds < 120 { return "\(seconds) s" }
        if seconds < 7200 { return "\(seconds / 60) min" }
        return seconds < 172_800 ? "\(seconds / 3600) h" : "\(seconds / 86_400) days"
    }
}

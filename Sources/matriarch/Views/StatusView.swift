import Control
import Platform
import Supervision

/// `matriarch status` for people: the cluster in a few lines, then one line per member.
struct StatusView {
    let report: StatusReport
    let screen: Screen
    /// Adds `wideColumns`, and keeps every column however narrow the screen is.
    var isWide = false

    /// What is shown of each member. Where the screen is too narrow the columns go whose `worth` is least.
    private struct Column: Sendable {
        let title: String
        let worth: Int
        let cell: @Sendable (StatusReport.Line, StatusView) -> String
    }

    private static let columns = [
        Column(title: "ID", worth: 10) { line, _ in line.name },
        Column(title: "STATE", worth: 9) { line, view in view.state(line) },
        Column(title: "ROLE", worth: 8) { line, view in view.role(line) },
        Column(title: "REGION", worth: 5) { line, _ in line.region },
        Column(title: "CHECKS", worth: 4) { line, _ in
            "\(line.checks.total) total, \(line.checks.passing) passing"
        },
        Column(title: "LAG", worth: 7) { line, view in view.lag(line) },
        Column(title: "TIMELINE", worth: 3) { line, _ in line.timeline.map(String.init) ?? "-" },
        Column(title: "VERSION", worth: 2) { line, _ in line.version ?? "-" },
        Column(title: "CREATED", worth: 1) { line, view in
            // A terminal shows only the day; a script gets the whole time.
            line.created.map { view.screen.width == nil ? $0 : String($0.prefix(10)) } ?? "-"
        },
        Column(title: "UPDATED", worth: 6) { line, view in view.updated(line) },
    ]

    private static let wideColumns = [
        Column(title: "ADDRESS", worth: 0) { line, _ in line.address },
        Column(title: "LSN", worth: 0) { line, _ in line.lsn.map { "\($0)" } ?? "-" },
        Column(title: "SYNC", worth: 0) { line, view in view.syncState(line) },
    ]

    var lines: [String] {
        var lines = summary + [""] + table
        if screen.width != nil,
            !report.writable && !report.followsSource || !report.members.allSatisfy(isWell)
        {
            lines += ["", screen.paint("Why, and what to do: matriarch explain", .faint)]
        }
        return lines
    }

    // MARK: the cluster

    private var summary: [String] {
        var lines = ["Cluster \(report.cluster), primary region \(report.primaryRegion ?? "not known yet")"]
        let primary = report.primary ?? "none"
        let writable = report.writable ? screen.paint("writable", .good) : screen.paint("not writable", .bad)
        var second = "Primary \(primary) (\(writable)), term \(report.term)"
        if let timeline = report.timeline { second += ", timeline \(timeline)" }
        if let left = report.leaseLeftMilliseconds { second += ", lease left \(StatusView.seconds(left))" }
        lines += screen.hang(report.sourceSummary.map { "Standby cluster: " + $0 } ?? second, behind: "")
        lines += screen.hang(synchronous + (report.paused ? ", " + paused : ""), behind: "")
        if report.leader == nil, report.document != nil {
            let warning =
                "\(report.node) has no contact with a leader: other members show their last known state"
            lines += screen.hang(screen.paint(warning, .bad), behind: "")
        }
        if let target = report.switchoverTo { lines.append("Switchover to \(target) under way") }
        for command in report.scheduled ?? [] {
            lines += screen.hang("\(command.text) at \(command.date)", behind: "Scheduled: ")
        }
        if let reason = report.reason {
            lines += screen.hang("\(report.node) waits: \(reason) [\(report.rule)]", behind: "")
        }
        return lines + blockages + warnings
    }

    private var blockages: [String] {
        (report.blockages ?? []).flatMap { blockage in
            screen.hang(blockage.reason, behind: "No writes: ")
                + (blockage.remedy.map { screen.hang($0, behind: "  → ") } ?? [])
        }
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

    private var warnings: [String] { readOnly + upgrade + regionWarnings + tooFewVoters + backups }

    private var upgrade: [String] {
        guard let upgrade = report.upgrade else { return [] }
        let isMoving = upgrade.phase.isUndecided || upgrade.phase.holdsClients
        return (isMoving ? [upgrade.summary] : upgrade.warnings).flatMap {
            screen.hang($0, behind: "Upgrade: ")
        }
    }

    private var readOnly: [String] {
        guard let disk = report.readOnly else { return [] }
        let text = "\(disk), so applications' writes are refused until there is room (disk_read_only_at)"
        return screen.hang(text, behind: screen.paint("Read-only: ", .bad))
    }

    private var backups: [String] {
        (report.backupSummary.map { screen.hang("Backups \($0)", behind: "") } ?? [])
            + (report.archiveSummary.map { screen.hang("Archive: \($0)", behind: "") } ?? [])
            + report.backupTroubles.flatMap { screen.hang($0.text, behind: screen.paint("Backups: ", .bad)) }
    }

    private var regionWarnings: [String] {
        report.wantedRegions.flatMap { region, members in
            screen.hang(
                "Set to primary region \(region) on \(members.joined(separator: ", ")), which moves nothing. "
                    + "Set \(report.primaryRegion ?? "") there, or move the leadership: "
                    + "`matriarch region move \(region)`", behind: "")
        }
    }

    private var tooFewVoters: [String] {
        let able = report.members.filter(\.voter)
        guard !report.members.isEmpty, able.count < 3 else { return [] }
        let why = " \(able.count) voter\(able.count == 1 ? "" : "s") in the primary region, three are needed"
        return screen.hang(screen.paint("No automatic failover:", .bad) + why, behind: "")
    }

    // MARK: the members

    private var table: [String] {
        let groups = regions.map { region in report.members.filter { $0.region == region } }
        let rows = groups.flatMap(\.self)
        var columns = StatusView.columns + (isWide ? StatusView.wideColumns : [])
        var table = lines(columns, rows)
        while !isWide, let width = screen.width, columns.count > 3,
            table.contains(where: { Screen.length(of: $0) > width })
        {
            let least = columns.map(\.worth).min()
            columns.removeAll { $0.worth == least }
            table = lines(columns, rows)
        }
        var lines = [table[0]]
        var next = 1
        for group in groups {
            // Scripts count on a line for each member and nothing between them.
            if next > 1, screen.width != nil { lines.append("") }
            lines += table[next..<next + group.count]
            next += group.count
        }
        return (isWide ? lines : lines.map(screen.cut)) + rows.flatMap(remarks)
    }

    private func lines(_ columns: [Column], _ members: [StatusReport.Line]) -> [String] {
        TextTable.lines([columns.map(\.title)] + members.map { line in columns.map { $0.cell(line, self) } })
    }

    /// The primary's region first.
    private var regions: [String] {
        let others = Set(report.members.map(\.region)).subtracting([report.primaryRegion ?? ""]).sorted()
        return [report.primaryRegion ?? ""] + others
    }

    func remarks(_ member: StatusReport.Line) -> [String] {
        var remarks = [member.reason].compactMap(\.self)
        // An unreachable member fails all checks for lack of a report.
        if member.reachable { remarks += member.checks.failing.map(StatusView.failure) }
        if member.role == .replica, member.serving, let upstream = member.upstream,
            let primary = report.primary,
            upstream != primary, isWide || member.taggedSource != nil
        {
            remarks.append("streams from \(upstream)")
        }
        if member.pendingRestart {
            let verb = member.pendingSettings.count == 1 ? "waits" : "wait"
            remarks.append(
                "\(member.pendingSettings.joined(separator: ", ")) \(verb) for "
                    + "`matriarch restart \(member.name)`")
        }
        if !member.unprotectedSlots.isEmpty {
            let slots = member.unprotectedSlots.joined(separator: ", ")
            remarks.append("has no copy of the logical slots \(slots) yet")
        }
        return remarks.flatMap { screen.hang($0, behind: "  \(member.name): ") }
            + member.failedChecks.flatMap { fault in
                screen.hang(fault.reason, behind: "  \(member.name) " + screen.paint("is not ready: ", .bad))
                    + screen.hang(fault.remedy, behind: "    → ")
            }
    }

    private static func failure(of check: String) -> String {
        let subject =
            switch Checks.Name(rawValue: check) {
            case .pg: " (connections, replication, writes)"
            case .vm: " (disk, load, memory, CPU, I/O)"
            case .role, nil: ""
            }
        return "check \(check) fails\(subject); details: /flycheck/\(check) on its http_port"
    }

    /// In the words of `sync_state` in `pg_stat_replication`.
    func syncState(_ member: StatusReport.Line) -> String {
        if report.synchronous.need > 0, report.synchronous.standbys.contains(member.name) { return "quorum" }
        return member.role == .replica ? "async" : "-"
    }

    private func isWell(_ member: StatusReport.Line) -> Bool {
        member.reachable && member.checks.passing == member.checks.total && member.failedChecks.isEmpty
    }

    func state(_ member: StatusReport.Line) -> String {
        let colour: Screen.Colour = isWell(member) ? .good : member.reachable ? .warning : .bad
        return screen.paint(member.state.rawValue, colour)
    }

    func role(_ member: StatusReport.Line) -> String {
        member.role == .primary ? screen.paint("primary", .strong) : member.role.rawValue
    }

    func lag(_ member: StatusReport.Line) -> String {
        guard let bytes = member.lagBytes else { return "-" }
        if bytes == 0 { return "0" }
        guard let seconds = member.lagSeconds, seconds >= 1 else { return bytes.byteSize }
        return bytes.byteSize + ", " + StatusView.age(Int64(seconds * 1000))
    }

    func updated(_ member: StatusReport.Line) -> String {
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

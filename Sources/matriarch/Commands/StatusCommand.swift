import Control
import Platform
import Supervision

/// Implements `matriarch status [NODE] [--watch] [--wide] [--check]`, which shows the state of the cluster
/// and its members.
struct StatusCommand: Subcommand {
    private static let interval = Duration.seconds(1)
    /// How long `--watch` waits for the agent's reply before it reports that the agent is not answering.
    private static let silence = Duration.seconds(3)
    let conversation: AgentClient

    func run() -> ExitCode {
        guard invocation.has(.watch) else { return show() }
        if invocation.has(.check) { return fail(.usage, "--check and --watch can't be used together") }
        if !StandardOutput.isTerminal || invocation.wantsJSON { return repeatedly() }
        return watch()
    }

    private var node: String? { invocation[.node] }

    private func show() -> ExitCode {
        let proofs = invocation.has(.check) ? rerunReadinessChecks() : nil
        let reply = conversation.ask(as: StatusReport.self)
        if invocation.wantsJSON, node == nil, let json = reply.json {
            StandardOutput.write(json: json)
            if !invocation.has(.check) { return .done }
        }
        guard let report = reply.value else { return reply.failed() }
        guard isKnown(in: report) else { return .refused }
        if !invocation.wantsJSON { StandardOutput.write(lines: lines(report, .current)) }
        if invocation.wantsJSON, let member = report.members.first(where: { $0.name == node }) {
            StandardOutput.write(jsonOf: member)
        }
        let faults = invocation.has(.check) ? report.shortcomings(of: node, checks: proofs) : []
        for fault in faults { warn(fault.cause) }
        return faults.isEmpty ? .done : .refused
    }

    /// Has the members run their readiness checks again for `--check`, and returns the results. Returns nil
    /// if that request fails. The caller then relies on the status alone, and reports any error when it
    /// requests the status.
    private func rerunReadinessChecks() -> [MemberCheck]? {
        var arguments = [Flag.round: "true"]
        arguments[.node] = node
        return conversation.ask(.checks, arguments, as: [MemberCheck].self).value
    }

    private func isKnown(in report: StatusReport) -> Bool {
        let names = report.members.map(\.name)
        guard let node, !names.contains(node) else { return true }
        warn(notAMember(node, of: names))
        return false
    }

    private func lines(_ report: StatusReport, _ screen: TerminalFormatter) -> [String] {
        let view = StatusView(report: report, screen: screen, isWide: invocation.has(.wide))
        guard let member = report.members.first(where: { $0.name == node }) else { return view.lines }
        return MemberView(member: member, status: view).lines
    }

    /// Implements `--watch` for JSON output, a file or a pipe, by printing a complete new status every
    /// second.
    private func repeatedly() -> ExitCode {
        while true {
            let code = show()
            if code != .done && code != .unreachable { return code }
            Deadline.pause(StatusCommand.interval)
        }
    }

    /// Implements `--watch` on a terminal, by redrawing the status in place. While the agent does not answer,
    /// the last status stays on the screen together with its age.
    private func watch() -> ExitCode {
        var last: (report: StatusReport, at: Instant)?
        StandardOutput.write(TerminalFormatter.control("2J"))
        while true {
            let screen = TerminalFormatter.current
            let reply = conversation.ask(as: StatusReport.self, silence: Self.silence)
            if let report = reply.value { last = (report, BootClock.now()) }
            // A reply that cannot be decoded does not end the loop, because it may come from an agent that is
            // being replaced by another version.
            guard reply.json != nil || [.unreachable, .tryAgain].contains(reply.code) else {
                return reply.failed()
            }
            if let last, !isKnown(in: last.report) { return .refused }
            var lines = last.map { self.lines($0.report, screen) } ?? []
            if let failure = reply.failure {
                let age = last.map { " The status below is \($0.at.elapsed.wholeSeconds) s old." }
                lines =
                    screen.wrap(screen.paint(failure + "." + (age ?? ""), .bad), behind: "") + [""] + lines
            }
            draw(lines, screen)
            Deadline.pause(StatusCommand.interval)
        }
    }

    /// Draws `lines` over the previous content of the screen. To avoid flicker, the screen is not cleared
    /// first. Instead, the rest of each line is erased, and finally everything below the last line.
    private func draw(_ lines: [String], _ screen: TerminalFormatter) {
        let room = max(1, (StandardOutput.size?.rows ?? 24) - 1)
        let shown = lines.prefix(room).map { screen.cut($0) + TerminalFormatter.control("K") + "\n" }.joined()
        StandardOutput.write(TerminalFormatter.control("H") + shown + TerminalFormatter.control("J"))
    }
}

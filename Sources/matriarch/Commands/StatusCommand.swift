import Control
import FoundationEssentials
import Platform
import Supervision

/// `matriarch status [NODE] [--watch] [--wide] [--check]`.
struct StatusCommand {
    private static let interval: Int64 = 1_000_000_000
    /// `--watch` reports an agent that has been silent for this long, in nanoseconds.
    private static let silence: Int64 = 3_000_000_000
    let conversation: Conversation

    init(_ conversation: Conversation) { self.conversation = conversation }

    func run() -> ExitCode {
        guard conversation.invocation.has("watch") else { return show() }
        if conversation.invocation.has("check") {
            Transcript.complain("matriarch: --check and --watch exclude each other\n")
            return .usage
        }
        if !StandardOutput.isTerminal || conversation.invocation.wantsJSON { return repeatedly() }
        return watch()
    }

    private var node: String? { conversation.invocation["node"] }

    private func show() -> ExitCode {
        let invocation = conversation.invocation
        let proofs = invocation.has("check") ? prove() : nil
        let (answer, code, complaint) = conversation.answer(to: .status)
        if let complaint { Transcript.complain("matriarch: \(complaint)\n") }
        guard let answer else { return code == .done ? .refused : code }
        if invocation.wantsJSON, node == nil {
            StandardOutput.say(json: answer)
            if !invocation.has("check") { return .done }
        }
        guard var report = StatusCommand.read(answer), isKnown(in: report) else { return .refused }
        if !invocation.wantsJSON { say(lines(report, .current)) }
        if let member = report.members.first(where: { $0.name == node }) {
            if invocation.wantsJSON { StandardOutput.say(jsonOf: member) }
            report.members = [member]
        }
        let faults = invocation.has("check") ? StatusCommand.faults(of: report, proofs) : []
        for fault in faults { Transcript.complain("matriarch: \(fault)\n") }
        return faults.isEmpty ? .done : .refused
    }

    /// Has the members try their readiness. Nil when the agent can't do that: the status then decides alone,
    /// or its request tells what is wrong.
    private func prove() -> [MemberCheck]? {
        var arguments = ["round": "true"]
        arguments["node"] = node
        return ChecksCommand(conversation).ask(arguments).checks
    }

    private func isKnown(in report: StatusReport) -> Bool {
        let names = report.members.map(\.name)
        guard let node, !names.contains(node) else { return true }
        Transcript.complain(
            "matriarch: \(node) is not a member; the members are \(names.joined(separator: ", "))\n")
        return false
    }

    /// Why the cluster is not writable and whole, as the help of `--check` defines it.
    ///
    /// - Parameter proofs: the members' own checks, which are newer than their lines in the status.
    static func faults(of report: StatusReport, _ proofs: [MemberCheck]? = nil) -> [String] {
        let why = report.blockage.map { ": \($0.reason)" } ?? ""
        return (report.writable ? [] : ["the cluster is not writable\(why)"])
            + (report.readOnly.map { ["applications' writes are refused, since \($0)"] } ?? [])
            + report.members.flatMap { member -> [String] in
                guard member.reachable else { return ["\(member.name) is unreachable"] }
                let reason = member.reason.map { ": \($0)" } ?? ""
                if member.state != .started {
                    return ["\(member.name) is in state \(member.state.rawValue)\(reason)"]
                }
                let duty = member.role == .replica ? "streaming" : "serving"
                guard member.serving else { return ["\(member.name) is not \(duty)\(reason)"] }
                let failing = (proofs ?? member.notReady.map { MemberCheck(node: member.name, $0) }).filter {
                    $0.node == member.name && $0.group == MemberCheck.readiness && !$0.isPassing
                }
                return failing.map { "\(member.name) is not ready: \($0.text)" }
            }
    }

    private func lines(_ report: StatusReport, _ screen: Screen) -> [String] {
        let view = StatusView(report: report, screen: screen, isWide: conversation.invocation.has("wide"))
        guard let member = report.members.first(where: { $0.name == node }) else { return view.lines }
        return MemberView(member: member, status: view).lines
    }

    private static func read(_ json: [UInt8]) -> StatusReport? {
        do { return try JSONDecoder().decode(StatusReport.self, from: Data(json)) } catch {
            Transcript.complain("matriarch: the agent's status can't be read: \(error)\n")
            return nil
        }
    }

    private func say(_ lines: [String]) { StandardOutput.say(lines.joined(separator: "\n") + "\n") }

    /// Prints one status after the other, for a file or a pipe.
    private func repeatedly() -> ExitCode {
        while true {
            let code = show()
            if code != .done && code != .unreachable { return code }
            BootClock.sleep(nanoseconds: StatusCommand.interval)
        }
    }

    /// Redraws the status in place. While the agent is silent the last status stays, with its age.
    private func watch() -> ExitCode {
        var last: (report: StatusReport, at: Int64)?
        StandardOutput.say(Screen.control("2J"))
        while true {
            let screen = Screen.current
            let (answer, code, complaint) = conversation.answer(to: .status, silence: StatusCommand.silence)
            if let report = answer.flatMap(StatusCommand.read) { last = (report, BootClock.now()) }
            guard [.done, .unreachable, .tryAgain].contains(code) else {
                Transcript.complain("matriarch: \(complaint ?? "refused")\n")
                return code
            }
            if let last, !isKnown(in: last.report) { return .refused }
            var lines = last.map { self.lines($0.report, screen) } ?? []
            if let complaint {
                let age = last.map { " What follows is \((BootClock.now() - $0.at) / 1_000_000_000) s old." }
                lines =
                    screen.hang(screen.paint(complaint + "." + (age ?? ""), .bad), behind: "") + [""] + lines
            }
            draw(lines, screen)
            BootClock.sleep(nanoseconds: StatusCommand.interval)
        }
    }

    /// Draws over the old screen without flicker: each line clears its own rest, and the last clears all
    /// below.
    private func draw(_ lines: [String], _ screen: Screen) {
        let room = max(1, (StandardOutput.size?.rows ?? 24) - 1)
        let shown = lines.prefix(room).map { screen.cut($0) + Screen.control("K") + "\n" }.joined()
        StandardOutput.say(Screen.control("H") + shown + Screen.control("J"))
    }
}

import Control
import FoundationEssentials
import Platform
import Supervision

/// `matriarch status [--watch] [--wide] [--check]`.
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

    private func show() -> ExitCode {
        let (answer, code, complaint) = conversation.answer(to: .status)
        if let complaint { Transcript.complain("matriarch: \(complaint)\n") }
        guard let answer else { return code == .done ? .refused : code }
        let invocation = conversation.invocation
        if invocation.wantsJSON { StandardOutput.say(json: answer) }
        if invocation.wantsJSON, !invocation.has("check") { return .done }
        guard let report = StatusCommand.read(answer) else { return .refused }
        if !invocation.wantsJSON { say(view(report, .current).lines) }
        let faults = invocation.has("check") ? StatusCommand.faults(of: report) : []
        for fault in faults { Transcript.complain("matriarch: \(fault)\n") }
        return faults.isEmpty ? .done : .refused
    }

    /// Why the cluster is not writable and whole, as the help of `--check` defines it.
    static func faults(of report: StatusReport) -> [String] {
        let why = report.blockage.map { ": \($0.reason)" } ?? ""
        return (report.writable ? [] : ["the cluster is not writable\(why)"])
            + report.members.compactMap { member in
                guard member.reachable else { return "\(member.name) is unreachable" }
                let reason = member.reason.map { ": \($0)" } ?? ""
                if member.state != .started {
                    return "\(member.name) is in state \(member.state.rawValue)\(reason)"
                }
                if member.serving { return nil }
                let duty = member.role == .replica ? "streaming" : "serving"
                return "\(member.name) is not \(duty)\(reason)"
            }
    }

    private func view(_ report: StatusReport, _ screen: Screen) -> StatusView {
        StatusView(report: report, screen: screen, isWide: conversation.invocation.has("wide"))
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
            var lines = last.map { view($0.report, screen).lines } ?? []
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

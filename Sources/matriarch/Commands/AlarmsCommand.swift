import Control
import Supervision

/// Implements `matriarch alarms`, which lists the problems that need an operator, and exits with 1 if there
/// are any.
struct AlarmsCommand: Subcommand {
    let conversation: AgentClient

    func run() -> ExitCode {
        conversation.ask(.status, [:], as: StatusReport.self).then { status in
            let alarms = status.problemList.filter { $0.severity == .alarm }
            let warnings = status.problemList.count { $0.severity == .warning }
            let hint = "; `matriarch status` shows \(warnings) warning\(warnings == 1 ? "" : "s")"
            let lines = ProblemsView(problems: alarms, screen: .current).lines
            succeed(alarms, lines: alarms.isEmpty ? ["No alarms" + (warnings == 0 ? "" : hint)] : lines)
            return alarms.isEmpty ? .done : .refused
        }
    }
}

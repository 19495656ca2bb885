import Control
import Supervision

/// Implements `matriarch alarms`, which lists the problems that need an operator, and exits with 1 if there
/// are any. With `--test`, the command tests the members' hooks instead.
struct AlarmsCommand: Subcommand {
    let conversation: AgentClient

    func run() -> ExitCode {
        if invocation.has(.test) { return testHooks() }
        return conversation.ask(.status, [:], as: StatusReport.self).then { status in
            let alarms = status.problemList.filter { $0.severity == .alarm }
            let warnings = status.problemList.count { $0.severity == .warning }
            let hint = "; `matriarch status` shows \(warnings) warning\(warnings == 1 ? "" : "s")"
            let lines = ProblemsView(problems: alarms, screen: .current).lines
            succeed(alarms, lines: alarms.isEmpty ? ["No alarms" + (warnings == 0 ? "" : hint)] : lines)
            return alarms.isEmpty ? .done : .refused
        }
    }

    private func testHooks() -> ExitCode {
        let silence = HookTestResult.timeout + .seconds(10)
        return conversation.ask(nil, conversation.agentArguments, as: [HookTestResult].self, silence: silence)
            .then {
                results in
                func names(_ verdicts: HookTestResult.Verdict...) -> String {
                    results.filter { verdicts.contains($0.result) }.map(\.node).joined(separator: ", ")
                }
                succeed(results, lines: results.map { "\($0.node): \($0.text)" })
                let (passed, failed, without) = (names(.passed), names(.failed, .notTested), names(.noHook))
                guard failed.isEmpty else { return fail(.refused, "the test did not pass on \(failed)") }
                guard !passed.isEmpty else {
                    return fail(
                        .refused, "no member has a hook: set hook_command in matriarch.conf on each member")
                }
                if !without.isEmpty {
                    CommandOutputRecorder.printToStderr("warning: alarms raised on \(without) call no hook\n")
                }
                conversation.printLine(
                    "Now check that a person has received a test alarm from each of: \(passed)")
                return .done
            }
    }
}

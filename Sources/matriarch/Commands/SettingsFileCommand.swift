import Control
import Platform
import Supervision

/// Implements `matriarch config apply` and `matriarch config export`, which load the cluster-wide settings
/// from a file and print them as a file.
struct SettingsFileCommand: Subcommand {
    /// The result of `config apply`, as `--json` prints it.
    private struct ConfigApplyJSONOutput: Encodable {
        let verdict = CommandAnswer.Verdict.accepted
        let changed: Bool
        let differences: [SettingsFile.SettingDifference]
        let lines: [String]
        /// The names of the changed settings that need a restart of Postgres. It is nil if the agent is from
        /// an earlier release that does not report them.
        let needsRestart: [String]?

        private enum CodingKeys: String, CodingKey {
            case verdict, changed, differences, lines
            case needsRestart = "needs_restart"
        }
    }

    let conversation: AgentClient

    private var present: AgentClient.Reply<[String: String]> {
        conversation.ask(.configExport, as: [String: String].self)
    }

    func run() -> ExitCode {
        if invocation.entry.id == .configApply { return apply() }
        return present.then { succeed($0, lines: SettingsFile(values: $0).lines) }
    }

    private func apply() -> ExitCode {
        let wanted: SettingsFile
        do {
            let path = invocation[.file].flatMap { $0 == "-" ? nil : $0 } ?? "/dev/stdin"
            wanted = try SettingsFile(try Files.readAll(path, limit: SettingsFile.mostBytes), path: path)
        } catch { return fail(.refused, "\(error)") }
        return present.then { submit(wanted.differences(from: SettingsFile(values: $0))) }
    }

    /// Sends `differences` to the agent in the format of `config set` and `config reset`: a `KEY=VALUE` line
    /// for each setting to set, and a line with only the key for each setting to reset.
    private func submit(_ differences: [SettingsFile.SettingDifference]) -> ExitCode {
        if differences.isEmpty {
            return show([], restart: [], remarks: ["The cluster has these settings already"])
        }
        var request = invocation
        request.arguments[.file] = differences.map { $0.key + ($0.to.map { "=" + $0 } ?? "") }
            .joined(separator: "\n")
        let change = AgentClient(socketPath: conversation.socketPath, invocation: request)
        guard invocation.has(.dryRun) else {
            return ConfigCommand(conversation: change).change {
                show(differences, restart: $0.needsRestart, remarks: $0.lines)
            }
        }
        let (code, tried) = change.askForChange(change.agentArguments)
        guard let tried else { return code }
        return show(
            differences, restart: tried.answer.needsRestart,
            remarks: tried.answer.lines + ["This was a dry run: nothing was changed"])
    }

    @discardableResult
    private func show(_ differences: [SettingsFile.SettingDifference], restart: [String]?, remarks: [String])
        -> ExitCode
    {
        let lines = differences.map(\.text) + remarks
        return succeed(
            ConfigApplyJSONOutput(
                changed: !differences.isEmpty, differences: differences, lines: lines, needsRestart: restart),
            lines: lines)
    }
}

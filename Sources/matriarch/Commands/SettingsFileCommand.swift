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
        /// The names of the changed settings that need a restart of Postgres.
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
        let path = invocation[.file].flatMap { $0 == "-" ? nil : $0 } ?? "/dev/stdin"
        let wanted: SettingsFile
        do { wanted = SettingsFile(try Files.readAll(path, limit: SettingsFile.mostBytes)) } catch {
            return fail(.refused, "\(error)")
        }
        if wanted.lineNumbers.isEmpty, wanted.mistakes.isEmpty {
            return fail(
                .refused,
                "\(path) has no settings, so nothing was changed. To reset settings, run "
                    + "`matriarch config reset`")
        }
        let reply = present
        guard let values = reply.value else {
            return wanted.mistakes.isEmpty
                ? reply.failed() : fail(.refused, wanted.report(with: [], path: path))
        }
        let differences = wanted.differences(from: SettingsFile(values: values))
        if differences.isEmpty, wanted.mistakes.isEmpty {
            return show([], restart: [], remarks: ["The cluster has these settings already"])
        }
        // The members test the valid lines even if other lines are invalid, so that one run finds all
        // mistakes.
        let listed = differences.filter { wanted.mistakes.isEmpty || wanted.values[$0.key] != nil }
        let trial = client(for: listed)
        let arguments = trial.agentArguments.merging([.dryRun: "true"]) { $1 }
        let tried = trial.ask(nil, arguments, as: CommandAnswer.self)
        let refusals =
            tried.code == .refused ? tried.failure?.split(separator: "\n").map(String.init) ?? [] : []
        guard wanted.mistakes.isEmpty, refusals.isEmpty else {
            return fail(.refused, wanted.report(with: refusals, path: path))
        }
        let warnings = wanted.warnings(about: differences)
        guard invocation.has(.dryRun) else { return submit(differences, warnings) }
        return tried.then { answer in
            for warning in warnings { CommandOutputRecorder.printToStderr("warning: \(warning)\n") }
            return show(
                differences, restart: answer.needsRestart,
                remarks: answer.lines + ["This was a dry run: nothing was changed"])
        }
    }

    /// Returns a client that sends `differences` in the format of `config set` and `config reset`: a
    /// `KEY=VALUE` line for each setting to set, and a line with only the key for each setting to reset.
    private func client(for differences: [SettingsFile.SettingDifference]) -> AgentClient {
        var request = invocation
        request.arguments[.file] = differences.map { $0.key + ($0.to.map { "=" + $0 } ?? "") }
            .joined(separator: "\n")
        return AgentClient(socketPath: conversation.socketPath, invocation: request)
    }

    private func submit(_ differences: [SettingsFile.SettingDifference], _ warnings: [String]) -> ExitCode {
        let asks = !warnings.isEmpty && !invocation.has(.yes)
        for line in (asks ? differences.map(\.text) : []) + warnings.map({ "warning: \($0)" }) {
            CommandOutputRecorder.printToStderr(line + "\n")
        }
        if asks, !AgentClient.confirm() { return .refused }
        return ConfigCommand(conversation: client(for: differences)).change {
            show(differences, restart: $0.needsRestart, remarks: $0.lines)
        }
    }

    @discardableResult
    private func show(_ differences: [SettingsFile.SettingDifference], restart: [String]?, remarks: [String])
        -> ExitCode
    {
        let lines = differences.map(\.text) + remarks
        return succeed(
            ConfigApplyJSONOutput(
                changed: !differences.isEmpty, differences: differences.map(\.shown), lines: lines,
                needsRestart: restart),
            lines: lines)
    }
}

import Backup
import Control
import Platform

/// Implements `matriarch backup create` and `matriarch backup list`.
struct BackupCommand: Subcommand {
    let conversation: AgentClient

    func list() -> ExitCode {
        // This timeout is longer than the agent's own timeout for reading the backup repository.
        conversation.show(BackupListReports.self, silence: .seconds(3600)) {
            let views = [$0.first, $0.second].compactMap(\.self).map {
                BackupListView(report: $0, now: WallClock.now().seconds)
            }
            StandardOutput.write(lines: Array(views.map(\.lines).joined(separator: ["", ""])))
        }
    }

    func create() -> ExitCode {
        var (story, hasBegun) = (BackupProgressFormatter(isTerminal: StandardOutput.isTerminal), false)
        let reply = conversation.ask(
            nil, conversation.agentArguments, as: BackupProgress.self,
            each: { progress, _ in
                hasBegun = progress != nil
                guard let progress, !invocation.wantsJSON else { return }
                StandardOutput.write(story.text(for: progress, at: Instant.zero.elapsed.wholeSeconds))
            })
        let code = reply.then { last in
            guard last.stage == .done else { return fail(.refused, AgentClient.unreadable) }
            if invocation.wantsJSON { StandardOutput.write(jsonOf: last) }
            if let label = last.second {
                conversation.printLine("In the second repository, the backup's label is \(label)")
            }
            return .done
        }
        guard code == .unreachable, hasBegun else { return code }
        return fail(
            code,
            "the backup may have started. If so, the primary continues it, or resumes it later: "
                + "check with `matriarch backup list` on any member")
    }
}

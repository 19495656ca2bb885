import Control
import Platform
import Supervision

/// Implements `matriarch config show|set|reset`, which manage the cluster-wide settings.
struct ConfigCommand: Subcommand {
    let conversation: AgentClient

    /// Submits the change of settings that the command's arguments describe, and waits until it has taken
    /// effect.
    ///
    /// - Parameter show: A function that prints the agent's reply, or nil to print the reply in the default
    ///   format.
    func change(show: ((CommandAnswer) -> Void)? = nil) -> ExitCode {
        let wanted: SettingsChange
        do throws(SettingsRefusal) { wanted = try SettingsChange(invocation.arguments) } catch {
            return fail(error.exitCode, "\(error)")
        }
        // The timeout is longer than usual, because a shorter `lease_duration` takes effect only after the
        // previous, longer lease has expired on all members.
        let change = ClusterChangeRunner(conversation: conversation, timeout: .seconds(90), show: show)
        var waiting: String?
        let closing = "Done: the requested settings are stored for all members"
        let code = change.run(closing: closing, isRepeatable: true) {
            let now = Self.waiting(for: wanted, in: $0)
            if let now, now != waiting { conversation.printLine(now) }
            waiting = now
            // The setting `tls` is excluded here, so that a pending change of `tls` that waits for some
            // member does not block changes of other settings.
            let others = lines().value?.filter { $0.key != SharedSetting.tls.key }
            return now == nil && others?.allSatisfy { $0.becomes == nil } == true
        }
        if code != .done, let waiting { warn("\(waiting)") }
        let away = wanted.tls == nil && wanted.tlsNames == nil ? [] : pendingMembers()
        if code == .done, !away.isEmpty, !invocation.has(.noWait) {
            conversation.printLine(
                "the change is not yet in force on \(away.joined(separator: ", ")), which can't be reached")
        }
        return code
    }

    private func pendingMembers() -> [String] {
        guard let report = conversation.status() else { return [] }
        return report.members.filter { !$0.reachable && report.security?.pending.contains($0.name) == true }
            .map(\.name)
    }

    /// Returns a message that says which members a change of `tls` or `tls_names` is still waiting for.
    /// Returns nil if `change` affects neither setting, or if it has taken effect on all reachable members.
    private static func waiting(for change: SettingsChange, in report: StatusReport) -> String? {
        guard change.tls != nil || change.tlsNames != nil, let security = report.security else { return nil }
        let pending = report.members.filter { security.pending.contains($0.name) }
        guard change.tls != nil && security.isTLSChanging || pending.contains(where: \.reachable) else {
            return nil
        }
        let away = pending.filter { !$0.reachable && !$0.role.isWithoutData }.map(\.name)
        if let first = away.first, security.isTLSChanging {
            return
                "the change of tls is waiting for \(away.joined(separator: ", ")), which can't be "
                + "reached. Bring the missing members back, or remove those that are gone for good "
                + "(`matriarch member remove \(first)`)"
        }
        let names = pending.filter(\.reachable).map(\.name).joined(separator: ", ")
        return
            "the TLS change is in progress: waiting for \(names.isEmpty ? "the primary" : names) "
            + "to apply it"
    }

    private func lines() -> AgentClient.Reply<[ConfigShowRow]> {
        conversation.ask(.configShow, as: [ConfigShowRow].self)
    }

    func show() -> ExitCode { lines().then(show) }

    private func show(_ lines: [ConfigShowRow]) -> ExitCode {
        if invocation.wantsJSON {
            let shared = lines.filter { $0.origin == nil }
            StandardOutput.write(jsonOf: Dictionary(shared.map { ($0.key, $0.value) }) { $1 })
            for line in shared {
                for remark in line.remarks ?? [] {
                    CommandOutputRecorder.printToStderr("warning: \(line.key): \(remark)\n")
                }
            }
            return .done
        }
        let rows = lines.map { line in
            let remark = line.becomes.map { "becomes \($0)" } ?? line.remarks?.joined(separator: "; ")
            return [line.key, line.value + (remark.map { " (\($0))" } ?? ""), line.origin ?? "cluster"]
        }
        StandardOutput.write(lines: TextTable.lines([["KEY", "VALUE", "ORIGIN"]] + rows))
        return .done
    }
}

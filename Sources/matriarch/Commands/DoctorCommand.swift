import Config
import Control
import Platform
import Supervision

/// Implements `matriarch doctor`, which checks the cluster for problems. Each agent checks its own node. If
/// the local agent does not answer, this program checks the local machine itself.
struct DoctorCommand: Subcommand {
    let conversation: AgentClient

    func run(_ sources: ConfigurationSources, _ configuration: Configuration) -> ExitCode {
        var findings = DoctorCommand.settingFindings(sources)
        let reply = conversation.ask(as: [DiagnosticFinding].self)
        if let told = reply.value {
            findings += told
        } else {
            findings.append(DoctorCommand.silence(reply.code, reply.failure ?? reply.code.meaning))
            findings += HostDiagnostics(of: configuration).findings
            if reply.code == .unreachable { findings += DoctorCommand.portFindings(configuration) }
        }
        // File permissions are checked here too, because a running agent knows only the files in the
        // configuration that it started with.
        findings += AgentUser(of: configuration).findings.filter { own in
            !findings.contains { $0.text == own.text && $0.node == configuration.nodeName }
        }
        findings += DoctorCommand.clockFindings
        for index in findings.indices where findings[index].node.isEmpty {
            findings[index].node = configuration.nodeName
        }
        return show(findings)
    }

    /// Prints the findings and a final summary line, and returns the exit code. If a problem needs attention
    /// and the output is JSON or is not a terminal, the summary line goes to stderr instead of stdout.
    private func show(_ findings: [DiagnosticFinding]) -> ExitCode {
        let view = DoctorView(findings: findings, screen: .current)
        let fails = findings.contains(where: \.needsOperator)
        let warns = fails && (invocation.wantsJSON || !StandardOutput.isTerminal)
        if invocation.wantsJSON {
            StandardOutput.write(jsonOf: findings)
        } else {
            // The view's last line is the summary. That line is left out here if it is printed on stderr
            // below.
            let lines = view.text.dropLast().split(separator: "\n", omittingEmptySubsequences: false)
            StandardOutput.write(lines.dropLast(warns ? 1 : 0).joined(separator: "\n") + "\n")
        }
        if warns { warn(view.verdict) }
        return fails ? .refused : .done
    }

    private static func silence(_ code: ExitCode, _ reason: String) -> DiagnosticFinding {
        let remedy =
            code == .notPermitted
            ? "run this command as root or as the agent's user"
            : "see journalctl -u matriarchd. If the agent is not running: systemctl start "
                + "matriarchd"
        return DiagnosticFinding(.alarm, "agent", reason, remedy: remedy)
    }

    private static func settingFindings(_ sources: ConfigurationSources) -> [DiagnosticFinding] {
        switch Configuration.read(sources) {
        case .ok(_, let notices):
            if notices.isEmpty { return [DiagnosticFinding(.ok, "settings", "all settings are valid")] }
            return notices.map { DiagnosticFinding(.note, "settings", "\($0)") }
        case .refused(let errors):
            return errors.map {
                DiagnosticFinding(
                    .alarm, "settings", "the agent would not start with these settings: \($0)",
                    remedy: "matriarchd --check-config")
            }
        }
    }

    /// The findings about this machine's clock synchronization. This program performs the check instead of
    /// the agent, because systemd denies the agent every system call that could also set the clock.
    private static var clockFindings: [DiagnosticFinding] {
        var facts = HostDiagnostics()
        facts.isClockSynchronized = WallClock.isSynchronized
        return facts.findings.filter { $0.severity > .ok }
    }

    /// Returns a warning for each configured port that is unavailable, because such a port would prevent the
    /// node from starting. The function is called only while no agent is running.
    private static func portFindings(_ configuration: Configuration) -> [DiagnosticFinding] {
        let own: [(setting: String, port: Int)] = [
            ("http_port", configuration.httpPort), ("peer_port", configuration.peerPort),
        ]
        return (own + configuration.portsToTake).compactMap { setting, port in
            configuration.obstacle(to: setting, port).map { obstacle in
                DiagnosticFinding(.warning, "ports", obstacle.text, remedy: obstacle.remedy)
            }
        }
    }
}

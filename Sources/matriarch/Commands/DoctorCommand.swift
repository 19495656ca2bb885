import Config
import Control
import Platform
import Supervision

/// `matriarch doctor`: the agents look at their nodes; where none runs this program looks at the machine.
struct DoctorCommand: Subcommand {
    let conversation: Conversation

    func run(_ sources: ConfigurationSources, _ configuration: Configuration) -> ExitCode {
        var findings = DoctorCommand.settingFindings(sources)
        let reply = conversation.ask(as: [Finding].self)
        if let told = reply.value {
            findings += told
        } else {
            findings.append(DoctorCommand.silence(reply.code, reply.failure ?? reply.code.meaning))
            findings += MachineFacts(of: configuration).findings
            if reply.code == .unreachable { findings += DoctorCommand.portFindings(configuration) }
        }
        // A running agent knows only the files that it has started with.
        findings += AgentUser(of: configuration).findings.filter { own in
            !findings.contains { $0.text == own.text && $0.node == configuration.nodeName }
        }
        findings += DoctorCommand.clockFindings
        for index in findings.indices where findings[index].node.isEmpty {
            findings[index].node = configuration.nodeName
        }
        return show(findings)
    }

    /// Prints the findings, and the verdict once. A script gets the verdict of a failure on stderr.
    private func show(_ findings: [Finding]) -> ExitCode {
        let view = DoctorView(findings: findings, screen: .current)
        let fails = findings.contains(where: \.needsHands)
        let warns = fails && (invocation.wantsJSON || !StandardOutput.isTerminal)
        if invocation.wantsJSON {
            StandardOutput.write(jsonOf: findings)
        } else {
            // The verdict is the last line of the view.
            let lines = view.text.dropLast().split(separator: "\n", omittingEmptySubsequences: false)
            StandardOutput.write(lines.dropLast(warns ? 1 : 0).joined(separator: "\n") + "\n")
        }
        if warns { warn(view.verdict) }
        return fails ? .refused : .done
    }

    private static func silence(_ code: ExitCode, _ reason: String) -> Finding {
        let remedy =
            code == .notPermitted
            ? "run this command as root or as the agent's user"
            : "see journalctl -u matriarchd. If the agent is not running: systemctl start "
                + "matriarchd"
        return Finding(.alarm, "agent", reason, remedy: remedy)
    }

    private static func settingFindings(_ sources: ConfigurationSources) -> [Finding] {
        switch Configuration.read(sources) {
        case .ok(_, let notices):
            if notices.isEmpty { return [Finding(.ok, "settings", "all settings are valid")] }
            return notices.map { Finding(.note, "settings", "\($0)") }
        case .refused(let errors):
            return errors.map {
                Finding(
                    .alarm, "settings", "the agent would not start with these settings: \($0)",
                    remedy: "matriarchd --check-config")
            }
        }
    }

    /// The command line checks clock synchronization itself, because systemd denies the agent every system
    /// call that could also set the clock.
    private static var clockFindings: [Finding] {
        var facts = MachineFacts()
        facts.isClockKept = WallClock.isKept
        return facts.findings.filter { $0.severity > .ok }
    }

    /// Reports ports that are in use while no agent runs, since they would keep the node from starting.
    private static func portFindings(_ configuration: Configuration) -> [Finding] {
        let own: [(setting: String, port: Int)] = [
            ("http_port", configuration.httpPort), ("peer_port", configuration.peerPort),
        ]
        return (own + configuration.portsToTake).compactMap { setting, port in
            configuration.obstacle(to: setting, port).map { obstacle in
                Finding(.warning, "ports", obstacle.text, remedy: obstacle.remedy)
            }
        }
    }
}

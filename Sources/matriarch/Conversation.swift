import Control
import FoundationEssentials
import Platform
import Supervision

/// The requests of one invocation to the local agent.
struct Conversation {
    static let unreadable = "the agent's answer can't be read; are agent and command of one version?"
    let socketPath: String
    let invocation: Invocation

    /// Runs a command and collects what it says.
    func ask(
        _ command: CommandID, _ arguments: [String: String] = [:], silence: Int64? = 30_000_000_000,
        receive: (ControlAnswer) -> Void
    ) -> ExitCode {
        let (code, complaint) = hear(command, arguments, silence: silence, receive: receive)
        if let complaint { Transcript.complain("matriarch: \(complaint)\n") }
        return code
    }

    /// The agent's answer to an accepted change, decoded and as it was sent.
    struct Accepted {
        let answer: CommandAnswer
        let json: [UInt8]
    }

    /// Asks for a change. What was accepted is nil unless the code is `done`.
    ///
    /// - Parameters:
    ///   - command: the command to send, if it is not the one that was typed.
    ///   - willRetry: the caller asks again, so a `tryAgain` is not printed.
    func askForChange(
        _ arguments: [String: String], command: CommandID? = nil, silence: Int64 = 30_000_000_000,
        willRetry: Bool = false
    ) -> (code: ExitCode, accepted: Accepted?) {
        var accepted: Accepted?
        var (code, complaint) = hear(command ?? invocation.entry.id, arguments, silence: silence) {
            answer in
            if case .line(let progress) = answer { tell(progress) }
            guard case .data(let json) = answer else { return }
            accepted = (try? JSONDecoder().decode(CommandAnswer.self, from: Data(json)))
                .map { Accepted(answer: $0, json: json) }
        }
        if code == .done, accepted == nil { (code, complaint) = (.refused, Conversation.unreadable) }
        if let complaint, !willRetry || code != .tryAgain {
            Transcript.complain("matriarch: \(complaint)\n")
        }
        return (code, accepted)
    }

    func show(_ accepted: Accepted) {
        if invocation.wantsJSON { return StandardOutput.say(json: accepted.json) }
        accepted.answer.lines.forEach(tell)
    }

    /// Prints a line for people, unless `--json` reserves stdout for its one value.
    func tell(_ line: String) {
        if !invocation.wantsJSON { StandardOutput.say(line + "\n") }
    }

    /// Like `ask`, but returns the error message instead of printing it.
    private func hear(
        _ command: CommandID, _ arguments: [String: String], silence: Int64?,
        receive: (ControlAnswer) -> Void
    ) -> (code: ExitCode, complaint: String?) {
        do {
            let (code, reason) = try ControlClient(socketPath: socketPath).run(
                ControlRequest(command: command.rawValue, arguments: arguments), silence: silence,
                receive: receive)
            return (ExitCode(rawValue: code) ?? .refused, reason)
        } catch { return (error.exitCode, "\(error)") }
    }

    /// Sends a command that is answered by one JSON value. Errors are returned, not printed.
    func answer(
        to command: CommandID, _ arguments: [String: String] = [:], silence: Int64 = 30_000_000_000
    ) -> (json: [UInt8]?, code: ExitCode, complaint: String?) {
        var json: [UInt8]?
        let (code, complaint) = hear(command, arguments, silence: silence) { answer in
            if case .data(let bytes) = answer { json = bytes }
        }
        return (code == .done ? json : nil, code, complaint)
    }

    /// A request that only tests the caller's permission; the control socket has no command for that. An
    /// agent checks the permission first, and then refuses `--force` with `--region` without doing or
    /// recording anything.
    private static let permissionProbe = (
        command: CommandID.failover, arguments: ["force": "true", "region": "none", "dry-run": "true"]
    )

    /// Nil when the caller may command a failover. Otherwise prints the refusal and returns the exit code.
    func lackOfPermission() -> ExitCode? {
        let (_, code, complaint) = answer(to: Self.permissionProbe.command, Self.permissionProbe.arguments)
        guard code == .notPermitted else { return nil }
        Transcript.complain("matriarch: \(complaint ?? code.meaning)\n")
        return code
    }

    /// The status, for a caller that can go on without it. An error is printed.
    func status() -> StatusReport? {
        var poller = StatusPoller(self)
        return poller.poll()
    }

    /// Asks the operator on stderr, since stdout has one value with `--json`.
    static func confirm(_ question: String = "", answer: () -> String? = { readLine() }) -> Bool {
        StandardOutput.complain(question + "Type yes to go on:\n")
        if answer() == "yes" { return true }
        Transcript.complain("matriarch: nothing was changed: say --yes to agree\n")
        return false
    }

    /// The arguments that go to the agent, without the flags that only the command line acts on.
    var agentArguments: [String: String] {
        let ours = ["all", "json", "watch", "no-wait", "yes"]
        return invocation.arguments.filter { !ours.contains($0.key) }
    }
}

/// Asks for the status repeatedly, and prints an error only once while the agent does not answer.
struct StatusPoller {
    let conversation: Conversation
    /// The result of the last poll. A command that needs a status exits with it.
    private(set) var code = ExitCode.done

    init(_ conversation: Conversation) { self.conversation = conversation }

    /// The exit code of a command that has timed out.
    var codeWhenLate: ExitCode { code == .done ? .tryAgain : code }

    mutating func poll() -> StatusReport? {
        let wasAnswered = code == .done
        let (json, ended, complaint) = conversation.answer(to: .status)
        let report = json.flatMap { try? JSONDecoder().decode(StatusReport.self, from: Data($0)) }
        code = ended == .done && report == nil ? .refused : ended
        if code != .done, wasAnswered {
            Transcript.complain("matriarch: \(complaint ?? Conversation.unreadable)\n")
        }
        return report
    }
}

extension StandardOutput {
    /// Prints the agent's JSON unchanged, on one line.
    static func say(json: some Collection<UInt8>) {
        Transcript.noteJSON()
        say(String(decoding: json, as: UTF8.self) + "\n")
    }

    /// Prints a value of the command line in the same JSON format as the agent uses.
    static func say(jsonOf value: some Encodable) {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        do { say(json: try encoder.encode(value)) } catch {
            Transcript.complain("matriarch: the answer can't be encoded as JSON: \(error)\n")
        }
    }
}

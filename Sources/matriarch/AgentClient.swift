import Config
import Control
import Platform
import Supervision

/// The client through which one `matriarch` command sends its requests to the local agent. It also has the
/// helpers that print replies and ask the user for confirmation.
struct AgentClient {
    static let unreadable =
        "the agent's answer can't be read; check that matriarch and matriarchd have the same version"
    let socketPath: String
    let invocation: Invocation

    /// The result of a request to the agent. It contains either a value, or an error that has not been
    /// printed yet.
    struct Reply<Value> {
        /// The last value that the agent sent, or nil if the request failed.
        var value: Value?
        /// The undecoded JSON of the last value that the agent sent. It is nil if the agent reported a
        /// failure or sent no value.
        var json: [UInt8]?
        var code: ExitCode
        var failure: String?

        /// Calls `body` with the value and returns its exit code. If the request failed, the function prints
        /// the error and returns the error's exit code instead.
        func then(_ body: (Value) -> ExitCode) -> ExitCode { value.map(body) ?? failed() }

        func failed() -> ExitCode { failure.map { fail(code, $0) } ?? code }
    }

    /// Sends a request to the agent, and decodes the reply, which consists of one or more JSON values. The
    /// function prints nothing.
    ///
    /// - Parameters:
    ///   - command: The command to send, or nil to send the command that the user typed.
    ///   - each: A function that is called for each value as it arrives. It gets nil for a value that cannot
    ///     be decoded.
    func ask<Value: Decodable>(
        _ command: CommandID? = nil, _ arguments: Arguments = [:], as type: Value.Type,
        silence: Duration? = .seconds(30), onLine: (String) -> Void = { _ in },
        each: (Value?, _ json: [UInt8]) -> Void = { _, _ in }
    ) -> Reply<Value> {
        var reply = Reply<Value>(code: .refused)
        let named = Dictionary(uniqueKeysWithValues: arguments.map { ($0.rawValue, $1) })
        let request = ControlRequest(command: (command ?? invocation.entry.id).rawValue, arguments: named)
        do {
            let end = try ControlClient(socketPath: socketPath).run(request, silence: silence) { answer in
                if case .line(let text) = answer { onLine(text) }
                guard case .data(let json) = answer else { return }
                (reply.value, reply.json) = (JSON.read(type, from: json), json)
                each(reply.value, json)
            }
            (reply.code, reply.failure) = (ExitCode(rawValue: end.code) ?? .refused, end.reason)
        } catch { (reply.code, reply.failure) = (error.exitCode, "\(error)") }
        if reply.code != .done { return Reply(code: reply.code, failure: reply.failure) }
        if reply.value == nil { (reply.code, reply.failure) = (.refused, Self.unreadable) }
        return reply
    }

    /// Sends the command that the user typed, and prints the reply. With `--json`, the agent's JSON is
    /// printed unchanged. Otherwise the decoded value is passed to `print`.
    func show<Value: Decodable>(_ type: Value.Type, silence: Duration = .seconds(30), print: (Value) -> Void)
        -> ExitCode
    {
        let reply = ask(nil, agentArguments, as: type, silence: silence)
        if invocation.wantsJSON, let json = reply.json {
            StandardOutput.write(json: json)
            return .done
        }
        reply.value.map(print)
        return reply.then { _ in .done }
    }

    /// The agent's reply to a change that it has accepted, both decoded and as the original JSON.
    struct AcceptedChange {
        let answer: CommandAnswer
        let json: [UInt8]
    }

    /// Sends a request to change the cluster, and prints the error if the request fails. The result's
    /// `accepted` is nil unless its `code` is `done`.
    ///
    /// - Parameter willRetry: Whether the caller will send the request again after a `tryAgain` error. If so,
    ///   that error is not printed.
    func askForChange(
        _ arguments: Arguments, command: CommandID? = nil, silence: Duration = .seconds(30),
        willRetry: Bool = false
    ) -> (code: ExitCode, accepted: AcceptedChange?) {
        let reply = ask(command, arguments, as: CommandAnswer.self, silence: silence, onLine: printLine)
        if let answer = reply.value { return (.done, AcceptedChange(answer: answer, json: reply.json ?? [])) }
        return (willRetry && reply.code == .tryAgain ? .tryAgain : reply.failed(), nil)
    }

    func show(_ accepted: AcceptedChange) {
        if invocation.wantsJSON { return StandardOutput.write(json: accepted.json) }
        accepted.answer.lines.forEach(printLine)
    }

    /// Prints a line of human-readable text on stdout. With `--json` the line is dropped, because stdout must
    /// then contain only one JSON value.
    func printLine(_ line: String) {
        if !invocation.wantsJSON { StandardOutput.write(line + "\n") }
    }

    /// A harmless request that tests whether the user may run commands that change the cluster. The control
    /// socket has no dedicated command for this test. The agent checks the user's permission first, and then
    /// rejects the combination of `--force` and `--region` without doing or recording anything.
    private static let permissionProbe = (
        command: CommandID.failover, arguments: [Flag.force: "true", .region: "none", .dryRun: "true"]
    )

    /// Returns nil if the user has permission to request a failover. Otherwise the function prints the
    /// agent's refusal and returns the exit code.
    func lackOfPermission() -> ExitCode? {
        let reply = ask(Self.permissionProbe.command, Self.permissionProbe.arguments, as: CommandAnswer.self)
        return reply.code == .notPermitted ? fail(reply.code, reply.failure ?? reply.code.meaning) : nil
    }

    /// Returns the cluster's status, for a caller that can continue without it. If the request fails, the
    /// function prints the error and returns nil.
    func status() -> StatusReport? {
        var poller = StatusPoller(self)
        return poller.poll()
    }

    /// Prints the steps of `plan`, and returns whether the user confirms them. With `--yes`, or if `asks` is
    /// false, the function returns true without asking. The plan goes to stderr, because with `--json` stdout
    /// must contain only one JSON value.
    func isAgreed(to plan: [String], asks: Bool = true) -> Bool {
        for line in plan { CommandOutputRecorder.printToStderr("- \(line)\n") }
        return invocation.has(.yes) || !asks || Self.confirm()
    }

    /// A function that reads the user's answer to a question. It is nil if stdin is not a terminal.
    static var terminal: (() -> String?)? { StandardInput.isTerminal ? { readLine() } : nil }

    /// Prints `question`, and returns whether the user then types yes. The question goes to stderr, because
    /// with `--json` stdout must contain only one JSON value. Without a terminal, the answer is no.
    static func confirm(_ question: String = "", answer: (() -> String?)? = terminal) -> Bool {
        guard let answer else {
            if !question.isEmpty { StandardOutput.writeToStandardError(question.trimmed + "\n") }
            warn("nothing was changed: there is no terminal to ask on, so pass --yes to confirm")
            return false
        }
        StandardOutput.writeToStandardError(question + "Type yes to continue:\n")
        if answer() == "yes" { return true }
        warn("nothing was changed: type yes, or pass --yes to confirm")
        return false
    }

    /// The command's arguments as they are sent to the agent. Flags that only this program acts on, such as
    /// `--json`, are left out.
    var agentArguments: Arguments {
        // Only the agent knows whether a switchover needs consent.
        let isSwitchover = [CommandID.failover, .regionMove].contains(invocation.entry.id)
        let ours = [Flag.all, .json, .watch, .noWait] + (isSwitchover ? [] : [.yes])
        return invocation.arguments.filter { !ours.contains($0.key) }
    }
}

/// Polls the local agent for the cluster's status. If several polls in a row fail, only the first error is
/// printed.
struct StatusPoller {
    let conversation: AgentClient
    /// The exit code of the most recent poll. A command that cannot continue without the status exits with
    /// this code.
    private(set) var code = ExitCode.done

    init(_ conversation: AgentClient) { self.conversation = conversation }

    /// The exit code for a command that has timed out. It is `tryAgain` if the agent answered the most recent
    /// poll, and otherwise the exit code of that poll.
    var timeoutExitCode: ExitCode { code == .done ? .tryAgain : code }

    mutating func poll() -> StatusReport? {
        let (wasAnswered, reply) = (code == .done, conversation.ask(.status, as: StatusReport.self))
        code = wasAnswered ? reply.then { _ in .done } : reply.code
        return reply.value
    }

    /// Polls the status until `outcome` returns a value, and returns that value. Returns nil if `timeout`
    /// expires first.
    ///
    /// - Parameters:
    ///   - progresses: A function that returns whether a status shows progress. Progress restarts the
    ///     timeout.
    ///   - outcome: A function that is called with each status, or with nil if the agent did not answer.
    mutating func wait<Outcome, Failure>(
        _ timeout: Duration, every interval: Duration, progresses: (StatusReport) -> Bool = { _ in false },
        for outcome: (StatusReport?) throws(Failure) -> Outcome?
    ) throws(Failure) -> Outcome? {
        try ProgressTimeout.run(timeout, every: interval) { wait throws(Failure) in
            let report = poll()
            if report.map(progresses) == true { wait.progress() }
            return try outcome(report)
        }
    }
}

extension StandardOutput {
    /// Prints `json` unchanged as one line on stdout, and records that this run has printed JSON.
    static func write(json: some Collection<UInt8>) {
        CommandOutputRecorder.noteJSON()
        write(String(decoding: json, as: UTF8.self) + "\n")
    }

    static func write(lines: [String]) { if !lines.isEmpty { write(lines.joined(separator: "\n") + "\n") } }

    /// Encodes `value` in the same JSON format that the agent uses, and prints it on stdout.
    static func write(jsonOf value: some Encodable) {
        do { write(json: try JSON.bytes(of: value)) } catch {
            warn("internal error: the answer can't be encoded as JSON: \(error)")
        }
    }
}

import Control
import Platform
import Supervision

/// The requests of one invocation to the local agent.
struct Conversation {
    static let unreadable =
        "the agent's answer can't be read; check that matriarch and matriarchd have the same version"
    let socketPath: String
    let invocation: Invocation

    /// How a request has ended. It has a value, or else a failure that is not printed yet.
    struct Reply<Value> {
        /// The last value that came, if the request has succeeded.
        var value: Value?
        /// That value as it was sent.
        var json: [UInt8]?
        var code: ExitCode
        var failure: String?

        /// Prints the failure, or goes on with the value.
        func then(_ body: (Value) -> ExitCode) -> ExitCode { value.map(body) ?? failed() }

        func failed() -> ExitCode { failure.map { fail(code, $0) } ?? code }
    }

    /// Sends a request whose answer is one value, or a row of them. Nothing is printed.
    ///
    /// - Parameters:
    ///   - command: the command to send, if it is not the one that was typed.
    ///   - each: gets every value as it comes; nil for one that can't be read.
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

    /// Asks what was typed. With `--json` the answer is printed as it is, and otherwise by `print`.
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

    /// The agent's answer to an accepted change, decoded and as it was sent.
    struct Accepted {
        let answer: CommandAnswer
        let json: [UInt8]
    }

    /// Asks for a change, and prints a failure. What was accepted is nil unless the code is `done`.
    ///
    /// - Parameter willRetry: the caller asks again, so a `tryAgain` is not printed.
    func askForChange(
        _ arguments: Arguments, command: CommandID? = nil, silence: Duration = .seconds(30),
        willRetry: Bool = false
    ) -> (code: ExitCode, accepted: Accepted?) {
        let reply = ask(command, arguments, as: CommandAnswer.self, silence: silence, onLine: tell)
        if let answer = reply.value { return (.done, Accepted(answer: answer, json: reply.json ?? [])) }
        return (willRetry && reply.code == .tryAgain ? .tryAgain : reply.failed(), nil)
    }

    func show(_ accepted: Accepted) {
        if invocation.wantsJSON { return StandardOutput.write(json: accepted.json) }
        accepted.answer.lines.forEach(tell)
    }

    /// Prints a line for people, unless `--json` reserves stdout for its one value.
    func tell(_ line: String) {
        if !invocation.wantsJSON { StandardOutput.write(line + "\n") }
    }

    /// A request that only tests the caller's permission; the control socket has no command for that. An
    /// agent checks the permission first, and then refuses `--force` with `--region` without doing or
    /// recording anything.
    private static let permissionProbe = (
        command: CommandID.failover, arguments: [Flag.force: "true", .region: "none", .dryRun: "true"]
    )

    /// Nil when the caller may command a failover. Otherwise prints the refusal and returns the exit code.
    func lackOfPermission() -> ExitCode? {
        let reply = ask(Self.permissionProbe.command, Self.permissionProbe.arguments, as: CommandAnswer.self)
        return reply.code == .notPermitted ? fail(reply.code, reply.failure ?? reply.code.meaning) : nil
    }

    /// The status, for a caller that can go on without it. An error is printed.
    func status() -> StatusReport? {
        var poller = StatusPoller(self)
        return poller.poll()
    }

    /// Shows a plan, on stderr since stdout has one value with `--json`, and has the operator agree.
    func isAgreed(to plan: [String], asks: Bool = true) -> Bool {
        for line in plan { Transcript.complain("- \(line)\n") }
        return invocation.has(.yes) || !asks || Self.confirm()
    }

    /// Asks the operator on stderr, since stdout has one value with `--json`.
    static func confirm(_ question: String = "", answer: () -> String? = { readLine() }) -> Bool {
        StandardOutput.complain(question + "Type yes to continue:\n")
        if answer() == "yes" { return true }
        warn("nothing was changed: type yes, or pass --yes to confirm")
        return false
    }

    /// The arguments that go to the agent, without the flags that only the command line acts on.
    var agentArguments: Arguments {
        let ours = [Flag.all, .json, .watch, .noWait, .yes]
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
        let (wasAnswered, reply) = (code == .done, conversation.ask(.status, as: StatusReport.self))
        code = wasAnswered ? reply.then { _ in .done } : reply.code
        return reply.value
    }

    /// Polls until `outcome` gives a value, and returns nil at the timeout.
    ///
    /// - Parameters:
    ///   - progresses: whether the timeout begins anew.
    ///   - outcome: gets nil when the agent has not answered.
    mutating func wait<Outcome, Failure>(
        _ timeout: Duration, every interval: Duration, progresses: (StatusReport) -> Bool = { _ in false },
        for outcome: (StatusReport?) throws(Failure) -> Outcome?
    ) throws(Failure) -> Outcome? {
        try Wait.run(timeout, every: interval) { wait throws(Failure) in
            let report = poll()
            if report.map(progresses) == true { wait.progress() }
            return try outcome(report)
        }
    }
}

extension StandardOutput {
    /// Prints the agent's JSON unchanged, on one line.
    static func write(json: some Collection<UInt8>) {
        Transcript.noteJSON()
        write(String(decoding: json, as: UTF8.self) + "\n")
    }

    static func write(lines: [String]) { if !lines.isEmpty { write(lines.joined(separator: "\n") + "\n") } }

    /// Prints a value of the command line in the same JSON format as the agent uses.
    static func write(jsonOf value: some Encodable) {
        do { write(json: try JSON.bytes(of: value)) } catch {
            warn("internal error: the answer can't be encoded as JSON: \(error)")
        }
    }
}

import Control
import Platform
import Postgres
import Supervision

/// Implements `matriarch upgrade` and its subcommands `cancel`, `finish` and `rollback`, for major upgrades
/// of PostgreSQL. The agents do the work. The command only submits the request and polls the cluster's
/// status.
struct UpgradeCommand: Subcommand {
    let conversation: AgentClient

    /// How long the command waits for an agent that does not answer, or for the members to start after the
    /// upgrade.
    private static let timeout = Duration.seconds(120)

    /// Encodes two values as a single JSON object that has the keys of both.
    private struct MergedJSONObject<First: Encodable, Second: Encodable>: Encodable {
        let first: First
        let second: Second

        func encode(to encoder: any Encoder) throws {
            try first.encode(to: encoder)
            try second.encode(to: encoder)
        }
    }

    func run() -> ExitCode {
        var arguments = conversation.agentArguments
        arguments[.dryRun] = "true"
        let (checked, findings) = check(arguments)
        guard let findings else { return checked }
        arguments[.dryRun] = nil
        let (code, plan) = conversation.askForChange(arguments)
        guard let plan = plan?.answer else { return code }
        for line in plan.lines { conversation.printLine("- \(line)") }
        if invocation.has(.dryRun) {
            let closing = "no member found a problem that prevents the upgrade; nothing was changed"
            return succeed(MergedJSONObject(first: plan, second: findings), lines: [closing])
        }
        guard invocation.has(.yes) || AgentClient.confirm() else { return .refused }
        arguments[.yes] = "true"
        let before = conversation.status()?.upgrade?.id
        return carryOut(arguments, beside: findings) { status in
            guard let upgrade = status.upgrade, upgrade.id != before else { return .lost }
            if upgrade.phase.isUndecided { return .working }
            if status.source != nil { return Self.progressOfClones(in: status, to: upgrade.to) }
            guard status.writable else { return .opening }
            return upgrade.phase == .abandoned ? .failed(upgrade.summary) : .done
        }
    }

    static func progressOfClones(in status: StatusReport, to major: Int) -> UpgradeRequestState {
        let left = status.members.filter { line in
            line.reachable && line.role != .witness && line.role != .proxy
                && !(line.serving && line.state == .started && line.version?.hasPrefix("\(major)") == true)
        }
        if left.isEmpty { return .done }
        return left.contains { $0.isProgressing == true } ? .working : .opening
    }

    func cancel() -> ExitCode {
        carryOut([:]) { status in
            guard status.upgrade?.phase == .abandoned else { return .lost }
            return status.writable ? .done : .opening
        }
    }

    func finish() -> ExitCode {
        if let code = refusal() { return code }
        let reserve = conversation.status()?.upgrade?.reserve
        return carryOut([:]) { status in
            guard status.upgrade?.phase == .finished else { return .lost }
            guard let line = status.members.first(where: { $0.name == reserve }) else { return .done }
            return line.serving || !line.reachable || line.state == .cloning ? .done : .opening
        }
    }

    /// Sends the request as a dry run, prints the resulting plan, and asks for confirmation.
    ///
    /// - Returns: The exit code if the command ends here, or nil if it should proceed.
    private func refusal() -> ExitCode? {
        let (code, plan) = conversation.askForChange([.dryRun: "true"])
        guard let plan else { return code }
        if invocation.has(.dryRun) {
            conversation.show(plan)
            conversation.printLine("nothing was changed")
            return .done
        }
        return conversation.isAgreed(to: plan.answer.lines) ? nil : .refused
    }

    func rollBack() -> ExitCode {
        if let code = refusal() { return code }
        return carryOut([:]) { status in
            switch status.upgrade?.phase {
            case .rollingBack: .working
            case .rolledBack: status.writable ? .done : .opening
            default: status.upgrade?.failure == nil ? .lost : .failed(status.upgrade?.summary ?? "")
            }
        }
    }

    /// Has the members check whether the upgrade is possible, and prints their findings.
    ///
    /// - Returns: The exit code and the members' report. The report is nil if the request failed, or if a
    ///   finding blocks the upgrade.
    private func check(_ arguments: Arguments) -> (ExitCode, UpgradeCheckReport?) {
        if arguments[.to] != nil {
            conversation.printLine(
                "the members are checking whether the upgrade is possible; with many tables "
                    + "this can take minutes"
            )
        }
        let reply = conversation.ask(nil, arguments, as: UpgradeCheckReport.self, silence: nil)
        guard let report = reply.value else { return (reply.failed(), nil) }
        for finding in report.findings {
            let kind = finding.severity == .alarm ? "obstacle" : finding.severity.rawValue
            conversation.printLine("\(kind) on \(finding.node): \(finding.text)")
            if let remedy = finding.remedy { conversation.printLine("  remedy: \(remedy)") }
        }
        if let seconds = report.seconds {
            conversation.printLine(
                "pg_upgrade --link took \((seconds * 10).rounded() / 10) s on a copy of the schema: expect "
                    + "writes to stop for that time plus a few seconds")
        }
        if report.obstacles.isEmpty { return (.done, report) }
        let reason = "the checks found obstacles to the upgrade; nothing was changed"
        if invocation.wantsJSON {
            StandardOutput.write(
                jsonOf: MergedJSONObject(first: CommandFailure(.refused, reason: reason), second: report))
        }
        return (fail(.refused, reason), nil)
    }

    /// The state of a requested upgrade, cancellation, finish or rollback, as derived from the cluster's
    /// status.
    enum UpgradeRequestState: Equatable {
        /// The operation is in progress. The command waits in this state without a timeout.
        case working
        /// The operation has been carried out, and the members are starting Postgres.
        case opening
        case done
        case failed(String)
        /// The cluster never committed the request, because the Raft leader changed.
        case lost
    }

    /// Submits the request, and then polls the status and prints each phase until the operation ends. `judge`
    /// derives the operation's progress from each status.
    private func carryOut(
        _ arguments: Arguments, beside findings: UpgradeCheckReport? = nil,
        judge: (StatusReport) -> UpgradeRequestState
    ) -> ExitCode {
        let (code, accepted) = conversation.askForChange(arguments)
        guard let answer = accepted?.answer else { return code }
        var poller = StatusPoller(conversation)
        var (told, reason) = ("", "a majority of the voters has not confirmed the request yet")
        let outcome = ProgressTimeout.run(Self.timeout, every: .milliseconds(100)) { wait -> ExitCode? in
            guard let status = poller.poll(), let version = status.document,
                version >= answer.document ?? version
            else {
                return nil
            }
            switch judge(status) {
            case .lost:
                return fail(
                    .tryAgain, "the leader changed before the operation started: run this command again")
            case .failed(let why): return fail(.refused, why)
            case .done: return conclude(answer, status, findings)
            case .opening: reason = status.reason ?? "the members are starting"
            case .working:
                wait.progress()
                let clones = "the members are being cloned; `matriarch status` shows their progress"
                let summary = status.source == nil ? status.upgrade?.summary ?? told : clones
                if summary != told { conversation.printLine(summary) }
                told = summary
            }
            return nil
        }
        if let outcome { return outcome }
        return fail(
            poller.timeoutExitCode, "the cluster is not ready yet (\(reason)): see `matriarch status`")
    }

    private func conclude(_ answer: CommandAnswer, _ status: StatusReport, _ findings: UpgradeCheckReport?)
        -> ExitCode
    {
        let result = MergedJSONObject(first: answer, second: ["upgrade": status.upgrade])
        var lines = status.upgrade.map { [$0.summary] + $0.warnings } ?? []
        if findings != nil, let said = status.upgrade?.programWarnings {
            lines += said.map { "pg_upgrade said: \($0)" } + ["`matriarch status` shows what is left to do"]
        }
        guard let findings else { return succeed(result, lines: lines) }
        return succeed(MergedJSONObject(first: result, second: findings), lines: lines)
    }
}

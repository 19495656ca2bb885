import Control
import Platform
import Postgres
import Supervision

/// Implements `matriarch restart [NODE|--rolling]`, which restarts Postgres on one member or on all members
/// in turn.
struct RestartCommand: Subcommand {
    /// How long the command waits for output from the agent. The timeout is long because an agent of release
    /// 0.4 sends nothing until Postgres has restarted.
    private static let silence = Duration.seconds(200)
    private static let timeout = Duration.seconds(120)
    let conversation: AgentClient

    func run() -> ExitCode {
        if invocation[.node] != nil, invocation.has(.rolling) {
            return fail(.usage, "NODE and --rolling can't be used together")
        }
        let schedule = ScheduleCommand(conversation: conversation)
        if let time = invocation[.at] { return schedule.add(at: time) }
        if invocation.has(.abort) { return schedule.abortRestart() }
        guard invocation.has(.rolling) else {
            if let name = invocation[.node], let refusal = refusal(to: name) {
                return fail(.refused, "\(refusal)")
            }
            let (code, accepted) = ask(invocation[.node])
            if let accepted { conversation.show(accepted) }
            return code
        }
        var done = CommandAnswer(verdict: .accepted)
        let code = roll { line in
            done.content.append(line)
            conversation.printLine(line.printed)
        }
        if code == .done { conversation.printLine("The rolling restart is done") }
        if code == .done, invocation.wantsJSON { StandardOutput.write(jsonOf: done) }
        return code
    }

    /// Returns an error message if `name` is not a member of the cluster, and nil otherwise. The result is
    /// also nil if the status is unavailable, which leaves the check to the agent.
    private func refusal(to name: String) -> String? {
        guard let report = conversation.ask(.status, as: StatusReport.self).value else { return nil }
        let members = report.members.map(\.name)
        if members.isEmpty || members.contains(name) || name == report.node { return nil }
        return notAMember(name, of: members)
    }

    private func ask(_ name: String?) -> (code: ExitCode, accepted: AgentClient.AcceptedChange?) {
        conversation.printLine("Restarting Postgres on \(name ?? "this node"): this may take a minute")
        return conversation.askForChange(name.map { [.node: $0] } ?? [:], silence: RestartCommand.silence)
    }

    private func restart(_ name: String, _ tell: (CommandOutputLine) -> Void) -> ExitCode {
        let (code, accepted) = ask(name)
        accepted?.answer.content.forEach(tell)
        return code
    }

    /// Performs a rolling restart. It restarts the standbys one at a time, then switches over to a standby,
    /// and finally restarts the former primary.
    ///
    /// - Parameter settling: How long to wait at the start for a member that is about to become a standby.
    func roll(settling: Duration = .seconds(30), _ tell: (CommandOutputLine) -> Void) -> ExitCode {
        var poller = StatusPoller(conversation)
        guard let before = settledStatus(&poller, within: settling) else { return poller.code }
        guard before.writable || before.followsSource else {
            return fail(.tryAgain, "there is no writable primary: nothing was restarted")
        }
        let standbys = before.members.filter { $0.role == .replica && $0.name != before.primary }.map(\.name)
        guard !before.paused || standbys.isEmpty else {
            return fail(
                .refused,
                "the cluster is paused, and a rolling restart needs a switchover: nothing was restarted. "
                    + "Run `matriarch resume` first, or restart single members by name")
        }
        for member in absentStandbys(before) {
            tell(
                .warning(
                    "\(member.name) is not restarted: it is not running as a standby "
                        + "(\(member.state.rawValue))"
                ))
        }
        var replicas: [String] = []
        for name in standbys {
            // The status is fetched again, because an operator may have paused WAL replay on this standby
            // while the previous standbys were being restarted.
            let now =
                replicas.isEmpty ? before : conversation.ask(.status, as: StatusReport.self).value ?? before
            if now.members.contains(where: { $0.name == name && $0.isReplayPaused == true }) {
                tell(.warning("\(name) is not restarted: \(PostgresReport.replayPaused)"))
                continue
            }
            replicas.append(name)
            let code = restart(name, tell)
            guard code == .done else {
                return fail(
                    code, "the rolling restart stopped at \(name): the remaining members are not restarted")
            }
            let waited = wait(for: name) { isHealthy(name, $0) }
            guard waited == .done else { return stopped(at: name, waited) }
        }
        guard let primary = before.primary else { return .done }
        if !replicas.isEmpty {
            let code = switchOver(from: primary, toOneOf: replicas, tell)
            guard code == .done else { return code }
        }
        let code = restart(primary, tell)
        guard code == .done else { return code }
        let waited = wait(for: primary) { isHealthy(primary, $0) && $0.writable }
        return waited == .done ? .done : stopped(at: primary, waited)
    }

    /// Switches over during a rolling restart, and waits until the former primary streams as a standby.
    /// There is no switchover if it would empty an unlogged table.
    private func switchOver(
        from primary: String, toOneOf replicas: [String], _ tell: (CommandOutputLine) -> Void
    ) -> ExitCode {
        // A restarted standby must verify its copies of the logical replication slots again, which may take
        // longer than a switchover would wait. If no standby finishes in time, the switchover is refused with
        // a message that gives the reason.
        _ = wait { report in
            report.members.contains { replicas.contains($0.name) && $0.unprotectedSlots.isEmpty }
        }
        let reply = conversation.ask(.failover, [:], as: CommandAnswer.self, onLine: conversation.printLine)
        if let loss = reply.failure?.split(separator: "\n").first, UnloggedTableWarning.matches(String(loss))
        {
            tell(.plain("\(primary) is restarted in place, because \(loss)"))
            return .done
        }
        guard let answer = reply.value else {
            return fail(reply.failed(), "the standbys were restarted, but the primary \(primary) was not")
        }
        answer.content.filter(\.isWarning).forEach(tell)
        tell(.plain("Switching over from \(primary)"))
        let waited = wait(for: primary) { $0.writable && $0.primary != primary && streams(primary, $0) }
        return waited == .done ? .done : stopped(at: primary, waited)
    }

    /// Returns the cluster's status, after waiting up to `limit` for members that are about to become
    /// standbys. The status shows each member's most recent report, which can be stale. Just after a
    /// switchover, the former primary is not yet listed as a replica, and the new primary may still be listed
    /// as one.
    private func settledStatus(_ poller: inout StatusPoller, within limit: Duration) -> StatusReport? {
        let passing: [MemberState] = [.started, .starting, .stopped, .fenced, .rewinding]
        var last: StatusReport?
        _ = poller.wait(limit, every: .milliseconds(200)) { report -> Bool? in
            last = report
            guard let report, report.writable else { return true }
            return absentStandbys(report).contains { passing.contains($0.state) } ? nil : true
        }
        return last
    }

    /// Returns the members that should be standbys, but that `report` does not list with the role `replica`.
    private func absentStandbys(_ report: StatusReport) -> [StatusReport.MemberStatus] {
        report.members.filter { $0.upstream != nil && $0.role != .replica && $0.name != report.primary }
    }

    private func streams(_ name: String, _ report: StatusReport) -> Bool {
        report.members.contains { $0.name == name && $0.serving && $0.role == .replica }
    }

    private func isHealthy(_ name: String, _ report: StatusReport) -> Bool {
        report.members.contains { $0.name == name && $0.serving }
    }

    /// Polls the cluster's status until `isDone` returns true.
    ///
    /// - Returns: `done` on success, or the exit code for a timeout.
    private func wait(for name: String? = nil, until isDone: (StatusReport) -> Bool) -> ExitCode {
        func progresses(_ report: StatusReport) -> Bool { report.progressing(or: name) != nil }
        var poller = StatusPoller(conversation)
        let code = poller.wait(Self.timeout, every: .milliseconds(200), progresses: progresses) {
            $0.map(isDone) == true ? ExitCode.done : nil
        }
        return code ?? poller.timeoutExitCode
    }

    private func stopped(at name: String, _ code: ExitCode) -> ExitCode {
        return fail(
            code,
            "\(name) did not become healthy again within \(RestartCommand.timeout.wholeSeconds) s: "
                + "the remaining members are not restarted; see `matriarch status`")
    }
}

import Control
import FoundationEssentials
import Platform
import Postgres

/// Has an agent carry out a request on roles or databases, which needs no password (`AccountStep`).
struct AgentAccounts {
    /// Sends one step to the local agent. The answer is nil when that agent can't be asked.
    let send: (AccountStep) -> AccountProgress?
    /// How long the request waits for a member that can begin it.
    let holdTime: Duration
    /// How long a request that may have begun waits for any answer.
    var silence = Duration.seconds(20)

    /// The most bytes of names and password: a step must fit into one request on the control socket.
    private static let mostBytes = 4096

    /// - Parameter member: nil stands for the primary.
    /// - Returns: nil when nothing was done, because one of the agents is older or does not run.
    func perform(_ request: AccountRequest, on member: String? = nil) throws(PostgresError) -> AccountOutcome?
    {
        let texts = [request.name, request.owner ?? "", request.password ?? ""]
        guard texts.joined().utf8.count <= Self.mostBytes else {
            throw PostgresError(
                .refused, "the request",
                "the user name, the database name and the password together may take at most "
                    + "\(Self.mostBytes) bytes")
        }
        let limit = Deadline.after(holdTime)
        while true {
            var step = AccountStep(request, member: member)
            guard var progress = send(step), progress.state != .olderAgent else { return nil }
            if progress.state == .ticket {
                (step.member, step.ticket) = (progress.member, progress.text)
                if let outcome = try follow(step, last: &progress) { return outcome }
            }
            guard !limit.isPast else {
                throw PostgresError(.server(.cannotConnectNow), "", "\(progress.text); nothing was changed")
            }
            Deadline.pause(.milliseconds(100))
        }
    }

    /// Repeats the step until the outcome is whole.
    ///
    /// - Returns: nil when the member has declined; `last` then says why.
    private func follow(_ first: AccountStep, last: inout AccountProgress) throws(PostgresError)
        -> AccountOutcome?
    {
        let lost = PostgresError(.lost, "asking the agent of \(first.member ?? "the primary")")
        var (step, json, heardAt) = (first, Data(), BootClock.now())
        while true {
            step.offset = json.count
            last = send(step) ?? AccountProgress(.silent)
            switch last.state {
            case .notNow: return nil
            case .ticket, .olderAgent, .forgotten: throw lost
            case .silent:
                guard heardAt.elapsed < silence else { throw lost }
                Deadline.pause(.milliseconds(100))
                continue
            case .running: break
            case .part, .lastPart:
                guard let part = Data(base64Encoded: last.text) else { throw lost }
                json += part
            }
            heardAt = BootClock.now()
            guard last.state == .lastPart else { continue }
            guard let outcome = JSON.read(AccountOutcome.self, from: json) else { throw lost }
            if let error = outcome.error { throw error }
            return outcome
        }
    }
}

extension Conversation {
    /// Sends an `AccountStep` or a `RelayStep`. The answer is nil when the local agent can't be asked.
    func progress(after step: some Encodable) -> AccountProgress? {
        guard let payload = try? JSON.text(of: step) else { return nil }
        let reply = ask(.accountRequest, [.matter: payload], as: AccountProgress.self, silence: .seconds(10))
        if reply.code == .tryAgain { return AccountProgress(.silent, reply.failure ?? reply.code.meaning) }
        return reply.value
    }
}

import Control
import FoundationEssentials
import Platform
import Postgres

/// Asks an agent to execute a request that manages roles or databases, so that the user needs no Postgres
/// password. The request is sent as a series of `AccountRequestMessage` messages: the first obtains a ticket,
/// and the others start the work and poll for its result.
struct AccountRequestClient {
    /// A function that sends one step to the local agent and returns the reply, or nil if that agent cannot
    /// be asked.
    let send: (AccountRequestMessage) -> AccountRequestReply?
    /// How long to keep retrying while no member can start the request, for example during a failover.
    let holdTime: Duration
    /// How long to wait for any reply once the request may have started. After this time, the connection is
    /// reported as lost.
    var silence = Duration.seconds(20)

    /// The maximum total size of the names and the password in a request, in bytes. The limit ensures that a
    /// step fits into one message on the control socket.
    private static let mostBytes = 4096

    /// Has an agent execute `request`, and waits for the result.
    ///
    /// - Parameter member: The name of the member that is to execute the request, or nil for the primary.
    /// - Returns: The result, or nil if nothing was done because one of the agents is too old or is not
    ///   running.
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
            var step = AccountRequestMessage(request, member: member)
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

    /// Sends the step `first` repeatedly, until the member has executed the request and all parts of the
    /// result have arrived.
    ///
    /// - Returns: The result, or nil if the member declined the request. `last` then contains the reason.
    private func follow(_ first: AccountRequestMessage, last: inout AccountRequestReply) throws(PostgresError)
        -> AccountOutcome?
    {
        let lost = PostgresError(.lost, "asking the agent of \(first.member ?? "the primary")")
        var (step, json, heardAt) = (first, Data(), BootClock.now())
        while true {
            step.offset = json.count
            last = send(step) ?? AccountRequestReply(.silent)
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

extension AgentClient {
    /// Sends an `AccountRequestMessage` or a `SessionRelayRequest` to the local agent. Returns the reply, or
    /// nil if that agent cannot be asked.
    func progress(after step: some Encodable) -> AccountRequestReply? {
        guard let payload = try? JSON.text(of: step) else { return nil }
        let reply = ask(
            .accountRequest, [.matter: payload], as: AccountRequestReply.self, silence: .seconds(10))
        if reply.code == .tryAgain {
            return AccountRequestReply(.silent, reply.failure ?? reply.code.meaning)
        }
        return reply.value
    }
}

import Consensus
import Control
import Platform
import Postgres
import Supervision

/// `account request`: passes each step of a command on roles or databases, or of a relayed session, to the
/// member that does the work, and answers the steps that other members pass on.
final class AccountHandler {
    /// How long a member has for one step.
    private static let timeout = AccountJobs.longestWait + .seconds(3)

    private let node: any NodeView
    private let peers: PeerQuestions
    private let jobs: AccountJobs
    private let sessions: RelayedSessions

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        self.node = node
        self.peers = peers
        jobs = AccountJobs(node: node, loop: loop)
        sessions = RelayedSessions(node: node, loop: loop)
        peers.serve(PeerRequests.accounts) { [unowned self] payload, reply in
            guard let step = step(in: payload) else { return reply(AccountProgress(.olderAgent)) }
            step.take(reply)
        }
    }

    private struct Step {
        let member: String?
        let ticket: String?
        let take: (@escaping (AccountProgress) -> Void) -> Void
    }

    private func step(in payload: String) -> Step? {
        if let step: RelayStep = JSON.read(from: payload.utf8) {
            return Step(member: step.member, ticket: step.ticket) { [sessions] in sessions.take(step, $0) }
        }
        guard let step: AccountStep = JSON.read(from: payload.utf8) else { return nil }
        return Step(member: step.member, ticket: step.ticket) { [jobs] in jobs.take(step, $0) }
    }

    func take(_ call: ControlCall) {
        guard let payload = call.arguments["matter"], let step = step(in: payload) else {
            return call.fail(.usage, "the request on roles or databases is not understood")
        }
        guard let member = step.member.map({ MemberID($0) }) ?? node.openPrimary else {
            return call.reply(AccountProgress(.notNow, "the cluster has no primary that takes writes"))
        }
        let reply = { (progress: AccountProgress) in
            var progress = progress
            progress.member = member.name
            call.reply(progress)
        }
        if step.ticket == nil, isOlder(member) { return reply(AccountProgress(.olderAgent)) }
        peers.ask(member, PeerRequests.accounts, payload, within: Self.timeout) {
            reply($0 ?? AccountProgress(.silent, "the agent of \(member) does not answer"))
        }
    }

    /// Releases before 0.3 ignore the question.
    private func isOlder(_ member: MemberID) -> Bool {
        let version = node.status().members.first { $0.name == member.name }?.agentVersion ?? ""
        return version.hasPrefix("0.1.") || version.hasPrefix("0.2.")
    }
}

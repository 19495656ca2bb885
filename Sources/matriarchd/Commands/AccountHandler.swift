import Consensus
import Control
import FoundationEssentials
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
    }

    private struct Step {
        let member: String?
        let ticket: String?
        let take: (@escaping (AccountProgress) -> Void) -> Void
    }

    private func step(in matter: String) -> Step? {
        if let step: RelayStep = Self.decoded(matter) {
            return Step(member: step.member, ticket: step.ticket) { [sessions] in sessions.take(step, $0) }
        }
        guard let step: AccountStep = Self.decoded(matter) else { return nil }
        return Step(member: step.member, ticket: step.ticket) { [jobs] in jobs.take(step, $0) }
    }

    func take(_ call: ControlCall) {
        guard let matter = call.arguments["matter"], let step = step(in: matter) else {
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
        if member == node.settings.member.id { return step.take(reply) }
        if step.ticket == nil, isOlder(member) { return reply(AccountProgress(.olderAgent)) }
        peers.ask(.accounts, about: matter, only: [member], within: Self.timeout) { answers, _ in
            let silence = AccountProgress(.silent, "the agent of \(member) does not answer")
            reply(answers.first.flatMap { Self.decoded($0.text) } ?? silence)
        }
    }

    func answerPeer(_ matter: String, _ reply: @escaping (String) -> Void) {
        let say = { (progress: AccountProgress) in
            if let json = try? ControlCall.json(progress) { reply(String(decoding: json, as: UTF8.self)) }
        }
        guard let step = step(in: matter) else { return say(AccountProgress(.olderAgent)) }
        step.take(say)
    }

    /// Releases before 0.3 ignore the question.
    private func isOlder(_ member: MemberID) -> Bool {
        let version = node.status().members.first { $0.name == member.name }?.agentVersion ?? ""
        return version.hasPrefix("0.1.") || version.hasPrefix("0.2.")
    }

    private static func decoded<Value: Decodable>(_ json: String) -> Value? {
        try? JSONDecoder().decode(Value.self, from: Data(json.utf8))
    }
}

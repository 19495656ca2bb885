import Consensus
import Control
import Platform
import Postgres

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
        peers.serve(PeerRequests.accounts) { [unowned self] step, reply in
            switch step {
            case .relay(let step): sessions.take(step, reply)
            case .account(let step): jobs.take(step, reply)
            case .unknown: reply(AccountProgress(.olderAgent))
            }
        }
    }

    enum Step: PeerText {
        case relay(RelayStep)
        case account(AccountStep)
        case unknown

        init(_ text: String) {
            let relay = JSON.read(RelayStep.self, from: text.utf8).map(Self.relay)
            self = relay ?? JSON.read(AccountStep.self, from: text.utf8).map(Self.account) ?? .unknown
        }

        /// Nil stands for the open primary.
        var member: String? {
            switch self {
            case .relay(let step): step.member
            case .account(let step): step.member
            case .unknown: nil
            }
        }

        var text: String {
            get throws {
                switch self {
                case .relay(let step): try JSON.text(of: step)
                case .account(let step): try JSON.text(of: step)
                case .unknown: ""
                }
            }
        }
    }

    func take(_ call: ControlCall) {
        let step = Step(call.arguments[.matter] ?? "")
        if case .unknown = step {
            return call.fail(.usage, "the agent does not understand this request about roles or databases")
        }
        guard let member = step.member.map({ MemberID($0) }) ?? node.openPrimary else {
            return call.reply(AccountProgress(.notNow, "the cluster has no primary that accepts writes"))
        }
        peers.ask(member, PeerRequests.accounts, step, within: Self.timeout) {
            var progress = $0 ?? AccountProgress(.silent, "the agent of \(member) does not answer")
            progress.member = member.name
            call.reply(progress)
        }
    }
}

import Consensus
import Control
import Platform
import Postgres

/// Handles the control request `account request`. The command-line tool sends it for each step of a command
/// on roles or databases, and of a session that the agents relay for `matriarch connect`.
///
/// This class forwards each step to the member that does the work, and handles the steps that other members
/// forward to this one.
final class AccountHandler {
    /// How long to wait for a member's answer to one step.
    private static let timeout = AccountJobs.longestWait + .seconds(3)

    private let node: any NodeView
    private let peers: PeerRequestDispatcher
    private let jobs: AccountJobs
    private let sessions: RelayedSessions

    init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher) {
        self.node = node
        self.peers = peers
        jobs = AccountJobs(node: node, loop: loop)
        sessions = RelayedSessions(node: node, loop: loop)
        peers.serve(PeerRequests.accounts) { [unowned self] step, reply in
            switch step {
            case .relay(let step): sessions.handle(step, reply)
            case .account(let step): jobs.handle(step, reply)
            case .unknown: reply(AccountRequestReply(.olderAgent))
            }
        }
    }

    /// One forwarded request: a step of a relayed session, or of a command on roles or databases.
    enum AccountRequestStep: PeerText {
        case relay(SessionRelayRequest)
        case account(AccountRequestMessage)
        case unknown

        init(_ text: String) {
            let relay = JSON.read(SessionRelayRequest.self, from: text.utf8).map(Self.relay)
            self =
                relay ?? JSON.read(AccountRequestMessage.self, from: text.utf8).map(Self.account) ?? .unknown
        }

        /// The name of the member that must handle the step; nil for the current primary.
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

    func handle(_ call: ControlCall) {
        let step = AccountRequestStep(call.arguments[.matter] ?? "")
        if case .unknown = step {
            return call.fail(.usage, "the agent does not understand this request about roles or databases")
        }
        guard let member = step.member.map({ MemberID($0) }) ?? node.openPrimary else {
            return call.reply(AccountRequestReply(.notNow, "the cluster has no primary that accepts writes"))
        }
        peers.ask(member, PeerRequests.accounts, step, within: Self.timeout) {
            var progress = $0 ?? AccountRequestReply(.silent, "the agent of \(member) does not answer")
            progress.member = member.name
            call.reply(progress)
        }
    }
}

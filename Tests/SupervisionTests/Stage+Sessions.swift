import TestSupport

@testable import Consensus
@testable import Supervision

extension Stage {
    /// `proxies a,b busy=1`: those members answer the last order, each with these counts.
    func answerAsProxies(_ command: ScriptCommand) throws {
        let count = { (key: String) in try Words(command).optional(key) ?? 0 as Int }
        let answers = try (command.bare.first ?? "").split(separator: ",").map { name in
            SessionMoveReply(
                MemberID(String(name)), busy: try count("busy"), groups: try count("groups"),
                unread: try count("unread"))
        }
        feed(.proxiesAnswered(node?.moveOrders ?? 0, answers))
    }
}

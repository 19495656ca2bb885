import Consensus
import Platform
import Supervision

/// A call about an alarm that one member asks another to make. It has only the fields of such a call, so a
/// peer can neither announce a role nor set other variables.
struct DelegatedAlarmCall: Codable {
    var isEnd: Bool
    var kind: String
    var text: String
    var member: String
    var id: String
    var term: UInt64

    fileprivate init?(_ call: HookCall) {
        guard call.arguments.count == 3, let id = call.alarmID else { return nil }
        (isEnd, kind, text, self.id) = (call.isEndOfAlarm, call.arguments[1], call.arguments[2], id)
        member = call.variables["MATRIARCH_MEMBER"] ?? ""
        term = call.variables["MATRIARCH_TERM"].flatMap { UInt64($0) } ?? 0
    }

    fileprivate var call: HookCall {
        HookCall(isEnd: isEnd, kind: kind, text: text, member: member, id: id, term: term)
    }
}

/// Lets another member call its hook about this member's alarm, when this member can't start a process.
final class HookDelegation: PeerService {
    /// Calls this node's hook. `Agent` sets it before any request can arrive.
    var callHook: (HookCall, _ done: @escaping (Bool) -> Void) -> Void = { $1(false) }

    override init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher) {
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.hookCall) { [unowned self] asked, reply in callHook(asked.call, reply) }
    }

    /// Asks the reachable members one after the other, until the hook of one has accepted the call.
    func delegate(_ call: HookCall, timeout: Duration, _ done: @escaping (Bool) -> Void) {
        guard let question = DelegatedAlarmCall(call) else { return done(false) }
        let able = node.status().members.filter { $0.name != node.me.name && $0.reachable }
        ask(able.map { MemberID($0.name) }[...], question, within: timeout * 2, done)
    }

    private func ask(
        _ members: ArraySlice<MemberID>, _ question: DelegatedAlarmCall, within timeout: Duration,
        _ done: @escaping (Bool) -> Void
    ) {
        guard let member = members.first else { return done(false) }
        peers.askAll([member], PeerRequests.hookCall, question, within: timeout) { [weak self] answers in
            if answers.all.first?.value == true { return done(true) }
            self?.ask(members.dropFirst(), question, within: timeout, done)
        }
    }
}

import Config
import Consensus
import Control
import Platform
import Supervision

/// Handles `matriarch alarms --test`: has every member call its hook with a test alarm.
final class HookTestHandler: PeerService {
    /// Calls this node's hook. `Agent` sets it before any request can arrive.
    var callHook: (_ done: @escaping (HookProgram.Outcome?) -> Void) -> Void = { $0(nil) }

    override init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher) {
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.hookTest) { [unowned self] _, reply in
            callHook { [name = node.me.name] in reply(Self.result($0, on: name)) }
        }
    }

    private static func result(_ outcome: HookProgram.Outcome?, on name: String) -> HookTestResult {
        guard let outcome else { return HookTestResult(name, .noHook, "hook_command is not set") }
        let output = outcome.output.isEmpty ? "" : ". It printed: \(outcome.output)"
        return HookTestResult(
            name, outcome.failure == nil ? .passed : .failed,
            "the hook \(outcome.failure ?? "was called, and exited with 0")\(output)")
    }

    func handle(_ call: ControlCall) {
        guard call.asker.mayRunAllCommands else {
            return call.fail(
                .notPermitted, "only root and the agent's user may run `matriarch alarms --test`")
        }
        let others = node.status().members.filter { $0.name != node.me.name }
        let skipped = others.filter { !$0.reachable }.map {
            HookTestResult($0.name, .notTested, "the hook was not tested, because it is unreachable")
        }
        let asked = others.filter(\.reachable).map(\.name)
        peers.askAll(
            [node.me] + asked.map { MemberID($0) }, PeerRequests.hookTest, "", within: HookTestResult.timeout
        ) { answers in
            let silent = (answers.silent + answers.unreadable).map {
                HookTestResult($0, .notTested, "its agent did not report the result of the call")
            }
            call.reply((answers.all.map(\.value) + skipped + silent).sorted { $0.node < $1.node })
        }
    }
}

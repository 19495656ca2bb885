import Control
import Platform
import Supervision

final class VerifyHandler {
    private let node: any NodeView
    /// Hands a command to the node. `Agent` sets it before anything else is called.
    var request: NodeRequest = { _, _ in }

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) { self.node = node }

    func take(_ call: ControlCall) { call.fail(.refused, "not built") }

    func answerPeer(_ matter: String, _ say: @escaping (String) -> Void) {}

    /// Called after each step of the node, so it must cost next to nothing.
    func follow() {}

    /// The agent is about to exit.
    func stop() {}
}

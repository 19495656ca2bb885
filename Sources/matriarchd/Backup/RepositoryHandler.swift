import Control
import Platform
import Supervision

final class RepositoryHandler {
    private let node: any NodeView
    /// Hands a command to the node. `Agent` sets it before anything else is called.
    var request: NodeRequest = { _, _ in }

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) { self.node = node }

    func take(_ call: ControlCall) { call.fail(.refused, "not built") }

    func answerPeer(_ matter: String, _ say: @escaping (String) -> Void) {}
}

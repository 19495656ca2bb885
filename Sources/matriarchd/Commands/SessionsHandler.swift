import Control
import Platform

final class SessionsHandler {
    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {}

    func take(_ call: ControlCall) { call.fail(.refused, "not built") }

    func answerPeer(_ matter: String, _ reply: @escaping (String) -> Void) {}
}

import Control
import Platform

final class CertificateHandler {
    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {}

    func take(_ call: ControlCall) { call.fail(.refused, "not built") }

}

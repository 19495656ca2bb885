import Consensus
import Control
import Issuing
import Supervision

/// `matriarch certificate authority`.
final class CertificateHandler {
    private let node: any NodeView
    /// Any local user may ask, so the control thread signs once for each key.
    private var made: (key: String, certificate: String)?

    init(node: any NodeView) { self.node = node }

    func take(_ call: ControlCall) {
        guard let document = node.document else {
            return call.fail(.tryAgain, "this node is in no cluster yet, so it has no CA certificate")
        }
        guard let security = document.security, security.wantsTLS || security.tls != .off else {
            return call.fail(
                .refused,
                "tls is off, so the agents issue no certificate for clients: run `matriarch "
                    + "config set tls=on`")
        }
        let key = security.keys.current
        do {
            let known = made?.key == key ? made?.certificate : nil
            let certificate = try known ?? ClusterAuthority(key: key).certificate()
            made = (key, certificate)
            let own = security.ownCertificates.map(\.name)
            call.reply(AuthorityAnswer(certificate: certificate, ownCertificates: own))
        } catch { call.fail(.refused, "\(error)") }
    }
}

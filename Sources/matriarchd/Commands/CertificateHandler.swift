import Consensus
import Control
import Issuing
import Supervision

/// Handles `matriarch certificate authority`, which prints the certificate of the cluster's built-in CA.
final class CertificateHandler {
    private let node: any NodeView
    /// The cached CA certificate, with the key that it was made from. Any local user may run the command, so
    /// the cache keeps repeated requests from making the control thread sign again and again.
    private var made: (key: String, certificate: String)?

    init(node: any NodeView) { self.node = node }

    func handle(_ call: ControlCall) {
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
            let certificate = try known ?? ClusterCertificateAuthority(key: key).certificate()
            made = (key, certificate)
            let own = security.ownCertificates.map(\.name)
            call.reply(CACertificateReply(certificate: certificate, ownCertificates: own))
        } catch { call.fail(.refused, "\(error)") }
    }
}

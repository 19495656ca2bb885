import Config
import Control
import Peers
import Supervision

/// Handles `matriarch secret rotate` and `matriarch password rotate`. The command-line tool generates the new
/// values, not the agent. So a request that the tool retries after a change of leader is identical, and does
/// not rotate twice.
final class RotationHandler {
    /// The component that applies a rotated cluster secret; nil on a node that authenticates only by
    /// certificates.
    weak var secrets: SecretRotationApplier?
    weak var passwords: CredentialFiles?

    private let node: any NodeView

    init(node: any NodeView) { self.node = node }

    func handle(_ call: ControlCall) {
        guard let document = node.document else { return call.fail(.tryAgain, "no cluster yet") }
        call.command == .secretRotate ? rotateSecret(call, document) : rotatePassword(call, document)
    }

    /// Returns whether the call is a dry run. A dry run changes nothing, and reports whether this node's
    /// files hold the current secret or password.
    private func isQuestion(_ call: ControlCall) -> Bool { call.arguments[.dryRun] != nil }

    private func rotateSecret(_ call: ControlCall, _ document: ClusterDocument) {
        let configuration = node.configuration
        if configuration.replicationCertificates != .off, configuration.tlsCAFile == nil {
            return call.fail(.refused, Self.derivedAuthority)
        }
        if isQuestion(call) { return call.reply(secrets?.progress ?? RotationProgress(isStored: true)) }
        guard let key = call.arguments[.key], ClusterSecret(hexadecimal: key) != nil,
            let new = call.arguments[.secret].flatMap({ ClusterSecret(hexadecimal: $0) })
        else {
            return call.fail(
                .usage,
                "the cluster secret was not rotated, because the agent received a malformed "
                    + "request. Use `matriarch secret rotate`, which generates valid values (64 "
                    + "hexadecimal digits each)")
        }
        if document.security?.keys.former.contains(key) == true {
            return call.fail(.refused, "a later `matriarch secret rotate` has replaced this rotation")
        }
        guard let secrets else { return call.submit(.secure(.keys(key: key, secret: nil))) }
        // While another rotation is uncommitted, it is unknown which secret this rotation would replace, so
        // the caller must retry.
        if let other = secrets.uncommitted, other != new.hexadecimal {
            return call.fail(.tryAgain, "another rotation is still in progress")
        }
        let former = secrets.secret
        let rotated = RotatedSecret(
            current: new.hexadecimal, former: former.hexadecimal, retired: [former.keyIdentity])
        call.submit(.secure(.keys(key: key, secret: rotated)))
    }

    private static let derivedAuthority =
        "a rotation would stop replication, because replication_certificates derives its "
        + "certificates from the cluster secret. First set replication_certificates to 'offer' "
        + "(certificates are optional) on every node. Then set it to 'off' on every node. Also run "
        + "`matriarch config set tls=on`, so that replication still uses TLS"

    private func rotatePassword(_ call: ControlCall, _ document: ClusterDocument) {
        guard let role = call.arguments[.role].flatMap(RotatedRole.init) else {
            return call.fail(.usage, RotatedRole.refusal(to: call.arguments[.role] ?? ""))
        }
        if isQuestion(call) {
            return call.reply(passwords?.progress(of: role) ?? RotationProgress(isStored: false))
        }
        let password = call.arguments[.password] ?? ""
        if let problem = PasswordValidator.problem(with: password) {
            return call.fail(.usage, "the password \(problem)")
        }
        let change: SecurityChange =
            role == .operator ? .operatorPassword(password) : .replicationPassword(password)
        call.submit(.secure(change))
    }
}

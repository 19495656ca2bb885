/// The reason why a connection to or from another agent was refused. The peer had the correct cluster secret,
/// unless the case says otherwise.
public enum RefusalReason: Hashable, Sendable, CustomStringConvertible {
    /// The peer offered a cluster secret that differs from this node's.
    case otherSecret
    /// The peer offered an old cluster secret that a rotation has replaced. The current secret can be copied
    /// from `file` on `node`, which is this node.
    case retiredSecret(file: String, node: String)
    /// The peer reports that this node offered an old cluster secret that a rotation has replaced.
    case ownSecretRetired
    /// The peer rejected this node's secret or certificate. The string is OpenSSL's error message.
    case proofRefused(String)
    /// The peer uses TLS, but offered no shared secret.
    case noSecret
    /// The peer offered neither this cluster's secret nor a certificate.
    case noCertificate
    /// The peer's certificate failed verification. The string is OpenSSL's error message.
    case otherCertificate(String)
    /// The peer's certificate was not issued for the node name that the peer claims. The string is the
    /// claimed name.
    case namesAnother(String)
    /// The key in the peer's certificate was revoked when the member with this name was removed from the
    /// cluster.
    case revoked(String)
    case otherCluster(theirs: String, ours: String)
    /// The peer has the same node name as this node. It is either another machine with that name, or a copy
    /// of this machine.
    case ownName(String, instance: String)
    /// The agent that answered at the dialled address has a different node name than expected.
    case otherName(expected: String, found: String)
    case otherVersions(theirs: ClosedRange<UInt8>, ours: ClosedRange<UInt8>)
    /// The peer sent data that violates the peer protocol.
    case malformed(String)
    case tooManyLinks(Int)
    /// The peer refused this node. The string is the reason that the peer sent.
    case refusedByPeer(String)

    /// A number that identifies the case, ignoring its associated values. The log is rate-limited for each
    /// combination of this number and the peer's address.
    var kind: Int {
        switch self {
        case .otherSecret: 1
        case .proofRefused: 2
        case .noSecret: 3
        case .otherCluster: 4
        case .ownName: 5
        case .otherName: 6
        case .otherVersions: 7
        case .malformed: 8
        case .tooManyLinks: 9
        case .refusedByPeer: 10
        case .noCertificate: 11
        case .otherCertificate: 12
        case .namesAnother: 13
        case .revoked: 14
        case .retiredSecret: 15
        case .ownSecretRetired: 16
        }
    }

    public var description: String {
        switch self {
        case .otherSecret:
            "that node has a different cluster secret; if that node belongs to this cluster, "
                + "copy this cluster's secret file to it"
        case .retiredSecret(let file, let node):
            "that node still uses an old cluster secret, which is no longer valid after a rotation. "
                + "If that node belongs to this "
                + "cluster, copy \(file) from \(node) to that node's cluster_secret_file. Then restart "
                + "matriarchd on that node"
        case .ownSecretRetired:
            "that node says that this node uses an old cluster secret, which is no longer valid after a "
                + "rotation. Copy the "
                + "current secret to this node's cluster_secret_file, and restart matriarchd. That node's "
                + "log names the file that holds the current secret"
        case .proofRefused(let why):
            "that node rejected this node's credentials (\(why)); both nodes need the same cluster secret, "
                + "or certificates from the same CA"
        case .noSecret:
            "the other side presented no cluster secret; check that the address is the peer port of a "
                + "Matriarch agent"
        case .noCertificate: "that node presented neither this cluster's secret nor a certificate"
        case .otherCertificate(let why):
            "that node's certificate was rejected: \(why); it must be signed by a CA in tls_ca_file"
        case .namesAnother(let name):
            "that node calls itself '\(name)', but its certificate has another name; "
                + "the certificate must be issued for its node_name"
        case .revoked(let name):
            "the certificate of '\(name)' was revoked when that node was removed from the cluster; "
                + "that node needs a certificate with a new key"
        case .otherCluster(let theirs, let ours):
            "that node's cluster_name is '\(theirs)', but this node's is '\(ours)'"
        case .ownName(let name, let instance):
            "that node is also named '\(name)' (instance \(instance)); node_name must be unique in a cluster"
        case .otherName(let expected, let found):
            "expected node '\(expected)' at this address, but '\(found)' answered; is the address right?"
        case .otherVersions(let theirs, let ours):
            "that node uses peer protocol version \(spoken(theirs)), but this node uses \(spoken(ours)): "
                + "upgrade matriarchd "
                + (theirs.upperBound < ours.lowerBound ? "on that node" : "on this node")
                + ", one version at a time"
        case .malformed(let what): "that node violated the peer protocol: \(what)"
        case .tooManyLinks(let limit): "the limit of \(limit) incoming peer connections is reached"
        case .refusedByPeer(let text): "that node refused the connection: \(text)"
        }
    }
}

extension RefusalReason {
    /// Whether the refusal needs an operator's attention, because it will not resolve itself and may cut a
    /// member off from a working cluster.
    public var needsOperator: Bool { if case .otherVersions = self { true } else { false } }
}

private func spoken(_ versions: ClosedRange<UInt8>) -> String {
    versions.count == 1 ? "\(versions.lowerBound)" : "\(versions.lowerBound) to \(versions.upperBound)"
}

/// The result of checking a peer's hello, which is the first frame on a connection and identifies the sender.
enum HelloVerdict: Equatable {
    case welcome(PeerIdentity)
    /// The agent has connected to itself.
    case oneself
    case refused(RefusalReason)
}

extension HelloFrame {
    /// Checks the peer's hello against this agent's identity, and decides whether to accept the connection.
    /// `expected` is the node name that should answer at the dialled address, or nil if any name is
    /// acceptable.
    ///
    /// The check for a connection to this same process comes first. It also defeats a reflection attack, in
    /// which an attacker without the secret forwards this agent's connection back to this agent. TLS with a
    /// shared secret cannot distinguish that connection from a real peer.
    func judged(by local: LocalIdentity, expecting expected: String?) -> HelloVerdict {
        let isSameInstance = nodeName == local.nodeName && instance == local.instance
        if isSameInstance, nonce == local.nonce, clusterName == local.clusterName { return .oneself }
        guard clusterName == local.clusterName else {
            return .refused(.otherCluster(theirs: clusterName, ours: local.clusterName))
        }
        let newest = min(versions.upperBound, local.versions.upperBound)
        guard newest >= versions.lowerBound, newest >= local.versions.lowerBound else {
            return .refused(.otherVersions(theirs: versions, ours: local.versions))
        }
        guard nodeName != local.nodeName else { return .refused(.ownName(nodeName, instance: instance)) }
        if let expected, expected != nodeName {
            return .refused(.otherName(expected: expected, found: nodeName))
        }
        return .welcome(
            PeerIdentity(
                name: nodeName, instance: instance, nonce: nonce, agentVersion: agentVersion,
                advertised: advertised, version: newest))
    }
}

/// Encodes and decodes the refusal frame. It is the last frame on a refused connection, and carries the
/// reason for the other side's log.
enum RefusalFrame {
    static let maxBytes = 512

    static func frame(_ reason: RefusalReason) -> Frame {
        let text = Array(textForPeer(reason).utf8.prefix(maxBytes))
        return Frame(version: Frame.greetingVersion, kind: .refusal, payload: text)
    }

    static func text(of payload: [UInt8]) -> String {
        let text = String(decoding: payload.prefix(maxBytes), as: UTF8.self)
        // Remove control characters, because the text comes from another machine and is written to the log.
        return String(
            String.UnicodeScalarView(text.unicodeScalars.filter { $0.value >= 0x20 && $0.value != 0x7F }))
    }

    /// Returns the text for `reason`, worded from the point of view of the refused node, which will log the
    /// text.
    private static func textForPeer(_ reason: RefusalReason) -> String {
        switch reason {
        case .otherCluster(let theirs, let ours):
            "this node's cluster_name is '\(theirs)', but that node's is '\(ours)'"
        case .ownName(let name, _): "both nodes are named '\(name)'; node_name must be unique in a cluster"
        case .otherName(let expected, let found):
            "it expected node '\(expected)' at this node's address, but this node is '\(found)'"
        case .otherVersions(let theirs, let ours):
            "this node uses peer protocol version \(spoken(theirs)), but that node uses \(spoken(ours)): "
                + "upgrade matriarchd "
                + (theirs.upperBound < ours.lowerBound ? "on this node" : "on that node")
        case .tooManyLinks(let limit): "it has reached its limit of \(limit) incoming peer connections"
        case .malformed(let what): "this node sent \(what)"
        case .namesAnother(let name):
            "this node's certificate is not issued for its node_name '\(name)'. Give this node a "
                + "certificate for that name"
        case .retiredSecret(let file, let node):
            "this node still uses an old cluster secret, which is no longer valid after a rotation. "
                + "Copy \(file) from \(node) to "
                + "this node's cluster_secret_file and restart matriarchd"
        case .otherSecret, .ownSecretRetired, .proofRefused, .noSecret, .noCertificate, .otherCertificate,
            .revoked, .refusedByPeer:
            // These descriptions are worded from the refusing node's point of view, so they are sent as a
            // quotation from its log.
            "its log says \"\(reason)\""
        }
    }
}

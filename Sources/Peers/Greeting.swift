/// Why a link to or from somebody is refused. The secret was right unless the case says otherwise.
public enum RefusalReason: Hashable, Sendable, CustomStringConvertible {
    /// It offered a secret that is not ours.
    case otherSecret
    /// It offered a secret that a rotation has replaced. This node has the present one in that file.
    case retiredSecret(file: String, node: String)
    /// It says that a rotation has replaced the secret that we offered.
    case ownSecretRetired
    /// It does not accept the secret or the certificate that we offered; OpenSSL's words for it.
    case proofRefused(String)
    /// It speaks TLS, but offers no shared secret.
    case noSecret
    /// It offers neither our secret nor a certificate.
    case noCertificate
    /// Its certificate is not good enough, in OpenSSL's words.
    case otherCertificate(String)
    /// Its certificate does not name the node that it says to be.
    case namesAnother(String)
    /// The key of its certificate was revoked when the member of this name was removed.
    case revoked(String)
    case otherCluster(theirs: String, ours: String)
    /// It bears this node's name, but is another machine, or a copy of this one.
    case ownName(String, instance: String)
    /// Somebody else answers where this peer was to be found.
    case otherName(expected: String, found: String)
    case otherVersions(theirs: ClosedRange<UInt8>, ours: ClosedRange<UInt8>)
    /// What it sends is not what an agent sends.
    case malformed(String)
    case tooManyLinks(Int)
    /// It refused us, and said why.
    case refusedByPeer(String)

    /// Reasons of one kind from one address are one entry in the log.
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
    /// Whether it does not repair itself, and a cluster that worked may be losing a member by it.
    public var callsForAPerson: Bool { if case .otherVersions = self { true } else { false } }
}

private func spoken(_ versions: ClosedRange<UInt8>) -> String {
    versions.count == 1 ? "\(versions.lowerBound)" : "\(versions.lowerBound) to \(versions.upperBound)"
}

/// What a hello amounts to.
enum Verdict: Equatable {
    case welcome(PeerIdentity)
    /// The other end is this very process.
    case oneself
    case refused(RefusalReason)
}

extension Hello {
    /// Judges the other side's hello. `expected` is who was to be found at the address that was dialled, if
    /// known.
    ///
    /// Being oneself comes before all else: it also defeats an attacker without the secret who sends our own
    /// connection back to us, which the shared secret alone could not tell from a peer.
    func judged(by local: LocalIdentity, expecting expected: String?) -> Verdict {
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

/// A refusal as the last frame of a link: its text for the other side's log.
enum Farewell {
    static let maxBytes = 512

    static func frame(_ reason: RefusalReason) -> Frame {
        let text = Array(seenFromThere(reason).utf8.prefix(maxBytes))
        return Frame(version: Frame.greetingVersion, kind: .refusal, payload: text)
    }

    static func text(of payload: [UInt8]) -> String {
        let text = String(decoding: payload.prefix(maxBytes), as: UTF8.self)
        // It goes into a log: no control characters from outside.
        return String(
            String.UnicodeScalarView(text.unicodeScalars.filter { $0.value >= 0x20 && $0.value != 0x7F }))
    }

    private static func seenFromThere(_ reason: RefusalReason) -> String {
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
            // These texts are written from the sender's side, so they go as a quotation.
            "its log says \"\(reason)\""
        }
    }
}

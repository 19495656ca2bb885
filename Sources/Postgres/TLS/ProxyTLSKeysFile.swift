internal import Issuing
internal import Platform
public import Supervision

/// Writes the file that the proxy needs in order to terminate TLS (docs/internals/proxy.md: Terminating TLS).
/// The file has the private keys that a primary may use, this node's certificate, and the client networks
/// whose TLS connections the proxy must pass through unchanged.
public struct ProxyTLSKeysFile: Sendable {
    private let instance: PostgresInstance
    /// The newest security settings that this agent has accepted, and the newest that the cluster has
    /// committed. Both count, because a change takes effect here as soon as it is accepted, and the previous
    /// settings remain valid until the change is committed.
    private let securities: [SecurityConfiguration]
    private let policies: [AccessPolicy]
    private let shared: [String: String]
    /// This member's address if the member runs no Postgres, and nil otherwise. On such a member, the access
    /// rules for this address also apply to local clients.
    private let machine: String?

    /// Collects the inputs of the file from the replicated cluster state, without reading any file.
    ///
    /// - Parameter replaced: Earlier security settings, whose access rules a server may still be using.
    public init(
        _ instance: PostgresInstance, document: ClusterDocument, accepted: SecurityConfiguration?,
        replaced: [SecurityConfiguration],
        member: String
    ) {
        machine = document.membersWithoutData[member]
        (self.instance, securities) = (instance, [accepted, document.security].compactMap(\.self))
        policies = (securities + replaced).compactMap(\.access)
        shared = Dictionary(document.postgresSettings.map { ($0.name, $0.value) }) { $1 }
    }

    private static func path(_ instance: PostgresInstance) -> String {
        instance.runtimeDirectory + "/session-keys"
    }

    /// Writes the proxy's file if its contents have changed. This call blocks on file I/O.
    ///
    /// - Returns: `replaced`, updated with the key that the operator's file contains now.
    public func write(keeping replaced: ReplacedServerKeys) throws -> ReplacedServerKeys {
        var text = passedNetworks.map { "pass \($0)\n" }.joined()
        let keys = securities.flatMap {
            [$0.keys.current] + $0.keys.former.prefix($0.keys.isFormerValid ? 1 : 0)
        }
        for key in Set(keys).sorted() { text += try ClusterCertificateAuthority(key: key).serverKey() }
        // An unreadable key is skipped, and the proxy then passes TLS through instead of terminating it. If
        // Postgres itself needs the unreadable file, `matriarch doctor` reports the problem.
        let own = OperatorTLSSettings(instance, shared: shared)
        let ownKey: String = own.namesCertificate ? (try? own.key()) ?? "" : ""
        text += ownKey
        text += instance.replicationTLS.flatMap { try? OperatorTLSSettings.text(of: $0.memberFile) } ?? ""
        var replaced: ReplacedServerKeys = replaced
        text += replaced.update(keyFile: ownKey, at: BootClock.now())
        try Files.replaceIfDifferent(Self.path(instance), ownCertificate(own) + text)
        return replaced
    }

    /// Returns this node's server certificate in PEM form, or an empty string if there is none. The proxy
    /// presents this certificate while it has no connection to a server. It must be the first certificate in
    /// the proxy's file.
    private func ownCertificate(_ own: OperatorTLSSettings) -> String {
        let files = TLSFiles(instance)
        if files.state?.isOwnCertificate == false {
            return (try? Self.certificates(in: files.server)).map { "shared key\n" + $0 } ?? ""
        }
        guard own.namesCertificate, own.isOn || files.state != nil else { return "" }
        return (try? Self.certificates(in: own.pair().certificate)) ?? ""
    }

    private static func certificates(in path: String) throws -> String {
        try OperatorTLSSettings.text(of: path).matches(
            of: #/(?s)-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----/#
        )
        .map { $0.0 + "\n" }.joined()
    }

    public static func remove(of instance: PostgresInstance) throws {
        if Files.exists(path(instance)) { try Files.removeDurably(path(instance)) }
    }

    /// The client networks for which the proxy must not terminate TLS. An access rule requires a client
    /// certificate from these networks, and Postgres can verify that certificate only if the TLS connection
    /// reaches Postgres itself.
    private var passedNetworks: [IPNetwork] {
        let networks = policies.flatMap { policy -> [IPNetwork] in
            guard let rules = try? HBARule.all(in: policy.rules) else { return IPNetwork.everywhere }
            return rules.filter { $0.method == "cert" || $0.options.contains { $0.name == "clientcert" } }
                .flatMap { rule in
                    if case .network(let network) = rule.address { [network] } else { IPNetwork.everywhere }
                }
        }
        let namesMachine = machine.map { host in
            networks.contains { network in IPNetwork(address: host).map { network.contains($0) } ?? true }
        }
        return Set(networks + (namesMachine == true ? IPNetwork.loopback : [])).sorted()
    }
}

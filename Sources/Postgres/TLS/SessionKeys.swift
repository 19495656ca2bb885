internal import Issuing
internal import Platform
public import Supervision

/// What the proxy needs to terminate TLS: the private keys that a primary may have, this node's certificate,
/// and the clients whose TLS must pass through (docs/internals/proxy.md: Terminating TLS).
public struct SessionKeys: Sendable {
    private let instance: PostgresInstance
    /// A change counts as soon as it is accepted, and its predecessor until the change is committed.
    private let securities: [Security]
    private let policies: [AccessPolicy]
    private let shared: [String: String]
    /// This member's address if it has no data: the rules for it also apply to its local clients.
    private let machine: String?

    /// - Parameter replaced: earlier settings whose access rules a server may still have.
    public init(
        _ instance: PostgresInstance, document: ClusterDocument, accepted: Security?, replaced: [Security],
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

    /// This call reads and writes files.
    public func write() throws {
        var text = passedNetworks.map { "pass \($0)\n" }.joined()
        let keys = securities.flatMap {
            [$0.keys.current] + $0.keys.former.prefix($0.keys.isFormerValid ? 1 : 0)
        }
        for key in Set(keys).sorted() { text += try ClusterAuthority(key: key).serverKey() }
        // Where a key can't be read, TLS passes through. `doctor` reports a file that Postgres needs.
        let own = OperatorTLS(instance, shared: shared)
        if own.namesCertificate { text += (try? own.key()) ?? "" }
        text += instance.replicationTLS.flatMap { try? OperatorTLS.text(of: $0.memberFile) } ?? ""
        try Files.replaceIfDifferent(Self.path(instance), ownCertificate(own) + text)
    }

    /// The proxy shows this certificate while it has no server. It must come before all others in the file.
    private func ownCertificate(_ own: OperatorTLS) -> String {
        let files = TLSFiles(instance)
        if files.state?.isOwnCertificate == false {
            return (try? Self.certificates(in: files.server)).map { "shared key\n" + $0 } ?? ""
        }
        guard own.namesCertificate, own.isOn || files.state != nil else { return "" }
        return (try? Self.certificates(in: own.pair().certificate)) ?? ""
    }

    private static func certificates(in path: String) throws -> String {
        try OperatorTLS.text(of: path).matches(
            of: #/(?s)-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----/#
        )
        .map { $0.0 + "\n" }.joined()
    }

    public static func remove(of instance: PostgresInstance) throws {
        if Files.exists(path(instance)) { try Files.removeDurably(path(instance)) }
    }

    /// Postgres must see the certificate of such a client itself.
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

internal import Consensus
internal import Glibc
internal import Platform
public import Postgres
public import Supervision

/// What one data member is once Matriarch has gone: its role, its ports, and whom it replicates with.
public struct ReleasedMember {
    /// The files of `replication_certificates`.
    public struct CertificateFiles {
        let certificate: String
        let key: String
        let authorities: String

        public init(certificate: String, key: String, authorities: String) {
            (self.certificate, self.key, self.authorities) = (certificate, key, authorities)
        }
    }

    let instance: PostgresInstance
    let document: ClusterDocument
    let name: String
    /// The value of `proxy_port`; 0 without a proxy.
    private let proxyPort: Int
    /// The value of `proxy_socket_directory`.
    public var proxySocketDirectory: String?
    /// Other nodes may run on this machine, so the usual socket directory is not this node's.
    public var mayShareMachine = false
    public var certificateFiles: CertificateFiles?

    public init(_ name: String, of document: ClusterDocument, instance: PostgresInstance, proxyPort: Int) {
        (self.name, self.document, self.instance, self.proxyPort) = (name, document, instance, proxyPort)
    }

    var dataMembers: [Member] { document.members.filter { $0.kind == .data } }
    var others: [Member] { dataMembers.filter { $0.id.name != name } }
    /// Nil for a removed member.
    var record: Member? { document.member(MemberID(name)) }
    /// Nil where the document names this member, or none.
    var upstream: Member? { others.first { $0.id == document.primaryMember } }

    /// The primary on record. Unless the cluster has agreed to the release, a standby stays one.
    public var staysPrimary: Bool {
        document.primaryMember?.name == name && (document.isReleased || !Files.exists(instance.standbySignal))
    }

    /// No member knows another's `proxy_port`. Where even their `postgres_port` differs, each keeps that one,
    /// so that the standbys find the primary.
    private var takesProxyPort: Bool {
        proxyPort != 0 && dataMembers.allSatisfy { $0.postgresPort == instance.port }
    }

    public var port: Int { takesProxyPort ? proxyPort : instance.port }

    func port(of member: Member) -> Int { takesProxyPort ? proxyPort : member.postgresPort }

    var socketDirectory: String {
        let usual = mayShareMachine ? instance.dataDirectory : "/var/run/postgresql"
        let found = [proxySocketDirectory, usual].compactMap { $0 }.first { path in
            access(path, W_OK | X_OK) == 0 && !"\(path)/".hasPrefix(instance.runtimeDirectory + "/")
                && "\(path)/.s.PGSQL.\(port)".utf8.count <= SocketAddress.unixPathLimit
        }
        return found ?? "/tmp"
    }

    /// The instance as it runs without the agent.
    var plain: PostgresInstance {
        var plain = instance
        (plain.port, plain.socketDirectory, plain.replicationTLS) = (port, socketDirectory, nil)
        return plain
    }

    // MARK: replication

    /// The node's name, as Patroni and repmgr use it, unless Postgres would cut it or take it for another.
    func applicationName(of member: Member) -> String {
        let name = member.id.name
        let isUnique = dataMembers.count { $0.id.name.lowercased() == name.lowercased() } == 1
        return isUnique && name.utf8.count < 64 ? name : member.synchronousName
    }

    /// The standbys that this member waits for as a primary; a standby needs them once it is promoted.
    var synchronousStandbys: ManagedConfiguration.SynchronousStandbys {
        let durability = document.durability
        guard durability.isQuorum || durability.isJoint else { return .none }
        var (members, needed) = (Set(durability.target.members), durability.target.acknowledgements)
        if !document.isReleased {
            // The set has shrunk while the agents were stopped one by one.
            let able = dataMembers.filter {
                $0.region == document.primaryRegion && !$0.isLeaving && !$0.tags.contains("nosync")
            }
            if !members.isSuperset(of: able.map(\.id)) {
                members.formUnion(able.map(\.id))
                needed = max(needed, members.count / 2)
            }
        }
        let names = others.filter { members.contains($0.id) }.map(applicationName)
        if durability.mode == .quorumStrict {
            needed = max(needed, min(durability.floor ?? 0, (names.count + 1) / 2))
        }
        return needed == 0 || names.isEmpty ? .none : .any(min(needed, names.count), names)
    }

    /// One sentence for the operator.
    public var role: String {
        if staysPrimary { return "a plain primary on port \(port)" }
        guard let upstream else {
            return "a plain standby on port \(port), which does not replicate from any primary"
        }
        return "a plain standby on port \(port), which follows \(upstream.id) "
            + "(\(upstream.address), port \(port(of: upstream)))"
    }
}

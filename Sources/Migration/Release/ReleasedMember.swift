internal import Consensus
internal import Glibc
internal import Platform
public import Postgres
public import Supervision

/// Describes how a data member will run after `matriarch release` has converted it to a plain Postgres: its
/// role, its port, and the servers that it replicates with.
public struct ReleasedMember {
    /// The paths of the certificate, key and CA files that the member uses for the setting
    /// `replication_certificates`.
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
    /// The value of the setting `proxy_port`; 0 if this node has no read-write proxy port.
    private let proxyPort: Int
    /// The value of the setting `proxy_socket_directory`; nil if it is not set.
    public var proxySocketDirectory: String?
    /// Whether other nodes may run on this machine. If so, this node must not use the default socket
    /// directory, /var/run/postgresql.
    public var mayShareMachine = false
    public var certificateFiles: CertificateFiles?

    public init(_ name: String, of document: ClusterDocument, instance: PostgresInstance, proxyPort: Int) {
        (self.name, self.document, self.instance, self.proxyPort) = (name, document, instance, proxyPort)
    }

    var dataMembers: [Member] { document.members.filter { $0.kind == .data } }
    var others: [Member] { dataMembers.filter { $0.id.name != name } }
    /// This member's entry in the cluster's shared state; nil if the member has been removed from the
    /// cluster.
    var record: Member? { document.member(MemberID(name)) }
    /// The primary from which this member will stream; nil if this member is itself the primary, or if the
    /// cluster has no primary.
    var upstream: Member? { others.first { $0.id == document.primaryMember } }

    /// Whether this member will run as the primary after the release. The cluster's shared state must name it
    /// as the primary. If the cluster has not committed the release, a member that has standby.signal remains
    /// a standby even then.
    public var staysPrimary: Bool {
        document.primaryMember?.name == name && (document.isReleased || !Files.exists(instance.standbySignal))
    }

    /// Whether the released Postgres will listen on the proxy's port, which applications already use.
    ///
    /// A member does not know the other members' `proxy_port`, and has to assume that it equals its own. If
    /// the members' `postgres_port` values differ, that assumption is unsafe. Each member then keeps its
    /// `postgres_port`, so that the standbys can find the primary.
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

    /// The Postgres instance with the port and socket directory that it will have without the agent.
    var plain: PostgresInstance {
        var plain = instance
        (plain.port, plain.socketDirectory, plain.replicationTLS) = (port, socketDirectory, nil)
        return plain
    }

    // MARK: Replication

    /// Returns the `application_name` under which `member` will stream. It is the node's name, as in Patroni
    /// and repmgr, unless Postgres would truncate that name or confuse it with a name that differs only in
    /// case.
    func applicationName(of member: Member) -> String {
        let name = member.id.name
        let isUnique = dataMembers.count { $0.id.name.lowercased() == name.lowercased() } == 1
        return isUnique && name.utf8.count < 64 ? name : member.copyName
    }

    /// The value of `synchronous_standby_names` after the release. A standby gets the setting too, because it
    /// needs it if it is promoted later.
    var synchronousStandbys: ManagedConfiguration.SynchronousStandbys {
        let durability = document.durability
        guard durability.isQuorum || durability.isJoint else { return .none }
        var (members, needed) = (Set(durability.target.members), durability.target.acknowledgements)
        if !document.isReleased {
            // The cluster has not committed the release, so the set of synchronous standbys may have shrunk
            // while the agents were stopped one by one. All eligible members are added back.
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

    /// A description of the member's role after the release, for a message to the operator.
    public var role: String {
        if staysPrimary { return "a plain primary on port \(port)" }
        guard let upstream else {
            return "a plain standby on port \(port), which does not replicate from any primary"
        }
        return "a plain standby on port \(port), which follows \(upstream.id) "
            + "(\(upstream.address), port \(port(of: upstream)))"
    }
}

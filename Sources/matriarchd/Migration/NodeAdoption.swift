import Config
import Control
import Migration
import Peers
import Platform
import Postgres
import Supervision

/// Implements `matriarchd --adopt`, which puts an existing Postgres data directory under Matriarch's control.
///
/// If the directory is a copy of a member's data, the adoption also isolates this node from the original
/// cluster. The node must neither connect to that cluster nor be mistaken for one of its members.
struct NodeAdoption {
    let configuration: Configuration
    let directory: String
    /// Whether this is a dry run, which changes nothing.
    let isCheck: Bool
    let mayStop: Bool

    /// Checks the data directory and, unless this is a dry run, adopts it.
    ///
    /// - Returns: the report, and in `isMisset` whether a failure can be fixed by editing this node's
    ///   settings.
    func run() -> (report: AdoptionReport, isMisset: Bool) {
        let bootstraps = configuration.bootstrapExpect == 1
        guard configuration.nodeKind == .data else {
            return (
                AdoptionReport(obstacles: [
                    "this node can't take over an existing Postgres data directory, because its "
                        + "node_kind is \(configuration.nodeKind). Run this command on a data node"
                ]), true
            )
        }
        if DataDirectoryCopyAdoption.isCopy(directory) {
            do { return (AdoptionReport(lines: try adoptCopy()), false) } catch {
                return (AdoptionReport(obstacles: ["\(error)"]), !bootstraps)
            }
        }
        let adoption = Adoption(
            of: directory, by: configuration.postgresInstance, terms: terms, mayRun: isCheck || mayStop)
        var report = adoption.report
        report.obstacles += obstacles(to: adoption).filter { !report.obstacles.contains($0) }
        report.lines += portNotes(beside: adoption.occupiedPort)
        guard report.obstacles.isEmpty else { return (report, !adoption.isStandby && !bootstraps) }
        if isCheck {
            let how = adoption.occupiedPort == nil ? "" : " with --stop"
            report.lines.append("nothing was changed; \(directory) can be adopted\(how)")
            return (report, false)
        }
        do {
            report.lines += try adoption.run().filter { !report.lines.contains($0) }
            report.lines.append(adoption.isStandby ? Self.joinNote : Self.bootstrapNote)
        } catch { report.obstacles = ["\(error)"] }
        return (report, false)
    }

    private static let bootstrapNote = "now start matriarchd: it creates the cluster from this data"
    private static let joinNote = "now start matriarchd: it joins the cluster with this data"

    private var terms: AdoptionNodeSettings {
        var terms = AdoptionNodeSettings()
        (terms.lease, terms.wantsTLS) = (configuration.leaseDuration, configuration.tls == .on)
        terms.synchronousMode = configuration.synchronousMode.rawValue
        terms.mayShareMachine = configuration.mayShareMachine
        (terms.proxyPort, terms.proxySocketDirectory) = (
            configuration.proxyPort, configuration.proxySocketDirectory
        )
        terms.replicationRole = configuration.replicationRole
        terms.isReplicationPasswordGiven =
            configuration.replicationPassword != nil
            || configuration.replicationPasswordFile.map(Files.exists) == true
        // An unreadable password file is ignored here, because `Configuration.startProblems` reports it.
        if configuration.operatorPassword != nil
            || configuration.operatorPasswordFile.map(Files.exists) == true
        {
            terms.operatorPassword = try? configuration.credentials().operatorPassword
        }
        return terms
    }

    /// Returns the problems that would keep the agent from starting after the adoption has stopped the old
    /// Postgres.
    private func obstacles(to adoption: Adoption) -> [String] {
        var found: [String] = []
        if !adoption.isStandby {
            do { try configuration.checkBootstrapsAlone() } catch {
                found.append(
                    "\(error). If you want this former primary to join a cluster as a standby "
                        + "instead, first create standby.signal in its data directory")
            }
        } else if configuration.bootstrapExpect == 1 {
            found.append(
                "\(directory) is the data directory of a standby, which can only join a cluster. First "
                    + "adopt the primary's data directory on the primary's node. Then, on this node, "
                    + "set peers and leave bootstrap_expect out")
        } else if let own = adoption.systemIdentifier,
            let theirs = PeerSystemIdentifierLookup(configuration: configuration).identifier,
            theirs != String(own)
        {
            found.append(
                "\(directory) belongs to another system (its system identifier is \(own), the cluster's "
                    + "is \(theirs)). Adopt a standby of the cluster's primary, or start "
                    + "matriarchd without data so that it clones the data from the cluster")
        }
        do { try configuration.checkNeverRan() } catch { found.append("\(error)") }
        var moved = configuration
        moved.dataDirectory = directory
        return found + moved.startProblems()
    }

    /// Returns a note for each of Matriarch's ports that is in use, except `occupied`, the port of the old
    /// Postgres. These ports do not block the adoption, because the programs that hold them may be stopped
    /// together with the old Postgres.
    private func portNotes(beside occupied: Int?) -> [String] {
        let ports = [
            ("postgres_port", configuration.postgresPort), ("proxy_port", configuration.proxyPort),
            ("http_port", configuration.httpPort), ("peer_port", configuration.peerPort),
        ]
        return ports.filter { $0.1 != 0 && $0.1 != occupied }.compactMap { setting, port in
            configuration.obstacle(to: setting, port).map {
                "matriarchd will not start until it can listen on \(setting) \(port) "
                    + "(\($0.cause)). To fix this, \($0.remedy)"
            }
        }
    }

    // MARK: copies

    private func adoptCopy() throws -> [String] {
        let instance = configuration.postgresInstance
        try configuration.checkBootstrapsAlone()
        let state = try CopiedState.find(in: configuration.stateDirectory)
        let adoption = DataDirectoryCopyAdoption(of: directory, by: instance)
        let origin = try adoption.check()
        if let state { try check(state, origin) }
        if state != nil || !origin.isRecoveredByHand {
            try checkPeers(origin, state?.document)
            try checkSecret(origin, state)
        }
        if isCheck {
            return ["nothing was changed; \(directory) is a copy of a member's data, and can be adopted"]
        }
        let notes = try state.map { try setAside($0, origin) } ?? []
        return try withExtendedLifetime(state) {
            try notes + secretNotes(origin) + passwordNotes + adoption.run() + [Self.bootstrapNote]
        }
    }

    private func check(_ state: CopiedState, _ origin: DataCopyOrigin) throws(StartError) {
        guard let identifier = state.document?.systemIdentifier else { return }
        guard identifier == origin.systemIdentifier else { return try configuration.checkNeverRan() }
        guard state.isInconsistent else { return }
        throw StartError(
            "this copy of the data directory was taken while the member was being cloned or rewound "
                + "(according to \(state.path)): adopt another copy"
        )
    }

    private func checkPeers(_ origin: DataCopyOrigin, _ document: ClusterDocument?) throws(StartError) {
        let members = origin.addresses.union(document?.members.map(\.address) ?? [])
        let known = configuration.peers.map(\.host).filter(members.contains)
        guard !known.isEmpty else { return }
        throw StartError(
            "the `peers` setting lists members of the cluster that this copy came from "
                + "(\(known.joined(separator: ", "))), so this node would try to join that cluster. Remove "
                + "`peers` on this node. On the nodes that join the new cluster, list this node in `peers`"
        )
    }

    private func checkSecret(_ origin: DataCopyOrigin, _ state: CopiedState?) throws {
        let path = configuration.clusterSecretPath
        // A secret file in a copied state directory needs no check, because `setAside` moves it away with the
        // rest of that state.
        guard Files.exists(path), state == nil || configuration.clusterSecretFile != nil else { return }
        let secret = try ClusterSecret.load(path)
        let rotated = state?.document?.security?.secret
        guard origin.hasSecret(hexadecimal: secret.hexadecimal) || rotated?.successor(of: secret) != nil
        else { return }
        throw StartError(
            "\(path) holds the secret of the cluster that this copy came from. First run 'matriarch "
                + "secret create --output FILE'. Then set cluster_secret_file to FILE on all nodes of "
                + "the new cluster")
    }

    private func setAside(_ state: CopiedState, _ origin: DataCopyOrigin) throws -> [String] {
        let named = [
            configuration.clusterSecretFile, configuration.operatorPasswordFile,
            configuration.tlsCertificateFile, configuration.tlsKeyFile, configuration.tlsCAFile,
            configuration.tlsCAKeyFile,
        ]
        let aside = try state.setAside(
            as: "origin-\(origin.systemIdentifier)", sparing: named.compactMap { $0 })
        return [
            "the copied state of the original cluster, with its keys and passwords, was moved to \(aside): "
                + "delete that directory"
        ]
    }

    /// Creates a new cluster secret at the default path if this node needs one. Returns notes for the
    /// operator about the secret or the CA.
    private func secretNotes(_ origin: DataCopyOrigin) throws -> [String] {
        let path = configuration.clusterSecretPath
        if configuration.tlsCAFile != nil {
            return [
                "if tls_ca_file is the original cluster's CA, this copy is not isolated from that "
                    + "cluster, whose members will accept its certificate. Use a separate CA for the new "
                    + "cluster"
            ]
        }
        if configuration.clusterSecretFile == nil, !Files.exists(path) {
            _ = try ClusterSecret.create(path)
            return ["the new cluster has a new secret: copy \(path) to every node that joins"]
        }
        guard origin.isRecoveredByHand || !origin.knowsSecret else { return [] }
        return [
            "if the original cluster still runs, \(path) must not hold that cluster's secret, and the "
                + "`peers` setting must not list its members"
        ]
    }

    private var passwordNotes: [String] {
        let given = [configuration.operatorPasswordFile, configuration.replicationPasswordFile]
            .compactMap { $0 }.filter(Files.exists)
        return given.map { (file: String) -> String in
            let role = file == configuration.operatorPasswordFile ? "operator" : "replication"
            return "the new cluster takes the \(role) role's password from \(file). If the original "
                + "cluster uses the same password, put a new one in that file before you start matriarchd"
        }
            + ["the operator's password will be in \(configuration.operatorPasswordPath)"]
    }
}

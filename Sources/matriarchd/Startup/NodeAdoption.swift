import Config
import Consensus
import Peers
import Platform
import Postgres
import Supervision

/// `matriarchd --adopt`. For a copy of a member's data it also sees to it that this node has nothing left
/// with which it could reach the origin, or be taken for one of its members.
struct NodeAdoption {
    let configuration: Configuration
    let directory: String

    /// - Returns: what was done, in sentences for the operator.
    func run() throws -> [String] {
        let instance = configuration.postgresInstance
        guard CopyAdoption.isCopy(directory) else {
            try configuration.checkAdoption()
            return try Adoption(of: directory, by: instance).run()
        }
        try configuration.checkBootstrapsAlone()
        let state = try CopiedState.find(in: configuration.stateDirectory)
        let adoption = CopyAdoption(of: directory, by: instance)
        let origin = try adoption.check()
        if let state { try check(state, origin) }
        if state != nil || !origin.isRecoveredByHand {
            try checkPeers(origin, state?.document)
            try checkSecret(origin, state)
        }
        let notes = try state.map { try setAside($0, origin) } ?? []
        return try withExtendedLifetime(state) {
            try notes + secretNotes(origin) + passwordNotes + adoption.run()
        }
    }

    private func check(_ state: CopiedState, _ origin: CopyOrigin) throws(StartError) {
        guard let identifier = state.document?.systemIdentifier else { return }
        guard identifier == origin.systemIdentifier else { return try configuration.checkAdoption() }
        guard state.isTorn else { return }
        throw StartError(
            "the state in \(state.path) says that the member was copied during a clone or a rewind: adopt "
                + "another copy")
    }

    private func checkPeers(_ origin: CopyOrigin, _ document: ClusterDocument?) throws(StartError) {
        let members = origin.addresses.union(document?.members.map(\.address) ?? [])
        let known = configuration.peers.map(\.host).filter(members.contains)
        guard !known.isEmpty else { return }
        throw StartError(
            "peers names members of the cluster that this copy came from (\(known.joined(separator: ", "))), "
                + "and this node would ask to join it: remove peers here; the nodes that join name this one")
    }

    private func checkSecret(_ origin: CopyOrigin, _ state: CopiedState?) throws {
        let path = configuration.clusterSecretPath
        // The secret in a copied state directory is set aside with it.
        guard Files.exists(path), state == nil || configuration.clusterSecretFile != nil else { return }
        let secret = try ClusterSecret.load(path)
        let rotated = state?.document?.security?.secret
        guard origin.hasSecret(hexadecimal: secret.hexadecimal) || rotated?.successor(of: secret) != nil
        else { return }
        throw StartError(
            "\(path) holds the secret of the cluster that this copy came from: run 'matriarch secret create "
                + "--output FILE', and name FILE in cluster_secret_file on all nodes of the new cluster")
    }

    private func setAside(_ state: CopiedState, _ origin: CopyOrigin) throws -> [String] {
        let named = [
            configuration.clusterSecretFile, configuration.operatorPasswordFile,
            configuration.tlsCertificateFile, configuration.tlsKeyFile, configuration.tlsCAFile,
            configuration.tlsCAKeyFile,
        ]
        let aside = try state.setAside(
            as: "origin-\(origin.systemIdentifier)", sparing: named.compactMap { $0 })
        return ["the origin's state, with its keys and passwords, is set aside in \(aside): delete it"]
    }

    /// Creates the secret where the agent would keep it.
    private func secretNotes(_ origin: CopyOrigin) throws -> [String] {
        let path = configuration.clusterSecretPath
        if configuration.tlsCAFile != nil {
            return ["if tls_ca_file is the origin's authority, the origin's members accept this node's proof"]
        }
        if configuration.clusterSecretFile == nil, !Files.exists(path) {
            _ = try ClusterSecret.create(path)
            return ["the new cluster has a new secret, which the nodes that join need: \(path)"]
        }
        guard origin.isRecoveredByHand || !origin.knowsSecret else { return [] }
        return ["if the origin still runs, \(path) must not be its secret, and peers must not name it"]
    }

    private var passwordNotes: [String] {
        let given = [configuration.operatorPasswordFile, configuration.replicationPasswordFile]
            .compactMap { $0 }.filter(Files.exists)
        return given.map { "the new cluster takes a password from \($0): change it if it is the origin's" }
            + ["the operator's password will be in \(configuration.operatorPasswordPath)"]
    }
}

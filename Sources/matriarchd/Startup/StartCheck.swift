import Config
import Consensus
import Control
import FoundationEssentials
import Glibc
import Platform
import Postgres
import Supervision

/// Checks whether the agent can start with this configuration and with the files on this node.
extension Configuration {
    var postgresInstance: PostgresInstance {
        var instance = PostgresInstance(self)
        instance.logDirectory = stateDirectory + "/logs"
        instance.collationFile = stateDirectory + "/collations"
        instance.tuningMemory = tuningMemory
        instance.operatorRole = operatorRole
        instance.hasPooler = pgbouncerSocket != nil
        if replicationCertificates != .off, nodeKind == .data {
            instance.replicationTLS = ReplicationTLS(
                runtimeDirectory: runtimeDirectory, isRequired: replicationCertificates == .require)
        }
        return instance
    }

    /// Checks that this node is a data node that bootstraps the cluster alone. If several nodes bootstrapped
    /// together, an election would decide whose data the cluster starts with.
    func checkBootstrapsAlone() throws(StartError) {
        guard bootstrapExpect == 1 else {
            throw StartError(
                "bootstrap_expect is not 1, so this node can't create a cluster from existing "
                    + "data. Set bootstrap_expect = 1 on this node, and leave it unset on the "
                    + "others, which then join")
        }
        guard nodeKind == .data else {
            throw StartError("node_kind is \(nodeKind): this kind of node holds no data")
        }
    }

    func checkNeverRan() throws(StartError) {
        if let state = stateSlots.first {
            throw StartError(
                "\(state) exists, so matriarchd has run here before. If this node is in no cluster, move "
                    + "state.a and state.b out of that directory"
            )
        }
    }

    /// Checks that the bootstrap settings are usable, if the agent has never run on this node. Once the node
    /// has a state file, the cluster's shared state applies instead of those settings.
    func checkBootstrap() throws(StartError) {
        guard stateSlots.isEmpty else { return }
        if let obstacle = obstacleToBootstrap { throw StartError("\(obstacle)") }
        let instance = postgresInstance
        let hasData = [dataDirectory, instance.adoptedDirectory].contains { Files.exists($0 + "/PG_VERSION") }
        if bootstrapExpect != nil, !hasData, Files.exists(instance.restoredDirectory) {
            throw StartError(
                "\(instance.restoredDirectory) is left from a `matriarch restore --new-cluster` that has not "
                    + "succeeded, so this node would create an empty cluster. Run the restore again. If you "
                    + "do want an empty cluster, remove that directory")
        }
        let files = [
            ("operator_password_file", operatorPassword == nil ? operatorPasswordFile : nil),
            ("replication_password_file", replicationPassword == nil ? replicationPasswordFile : nil),
        ]
        for case (let key, let file?) in files where !Files.exists(file) {
            throw StartError(
                "\(key) = '\(file)': no such file. Create it, or remove the setting to have a password "
                    + "generated")
        }
    }

    /// Checks that the lease is long enough for the timeout of the watchdog device. The lease duration comes
    /// from the stored cluster state, or from `lease_duration` if the node is in no cluster yet.
    func checkLease(in state: DurableState?) throws(StartError) {
        let document = state?.hard.committed?.document
        guard let refusal = refusal(ofLease: document?.lease ?? leaseDuration) else { return }
        let remedy =
            ". You can change lease_duration only while the agent runs, so first remove "
            + "watchdog_device and start the agent. Then raise lease_duration with `matriarch config "
            + "set`. Finally set watchdog_device again"
        throw StartError(refusal + (document == nil ? "" : remedy))
    }

    /// Returns the problems that would stop the agent from starting although every setting is valid.
    /// `--check-config` uses this function, which creates no files.
    ///
    /// matriarchd never runs as root. So if the caller is root, files are checked with the permissions of the
    /// agent's user. Missing directories are then not reported, because systemd may not have created them
    /// yet.
    func startProblems() -> [String] {
        let isRoot = geteuid() == 0
        var problems: [String] = []
        do throws(Failure) {
            // Only a data node runs Postgres.
            if nodeKind == .data {
                if isRoot {
                    try postgresInstance.checkPrograms()
                    try postgresInstance.checkDataDirectoryPath()
                    try postgresInstance.checkWALDirectory()
                } else {
                    try postgresInstance.preflight()
                }
            }
        } catch {
            problems.append(error.description)
        }
        do throws(StartError) {
            if isRoot {
                try checkLease(in: try? storedState())
            } else {
                try checkLease(in: try storedState())
            }
        } catch { problems.append("\(error)") }
        do { try checkBootstrap() } catch { problems.append("\(error)") }
        let user = AgentUser(of: self)
        let unreadable = user.findings.map { "\($0.text): \($0.remedy ?? "")" }
        guard unreadable.isEmpty else { return problems + unreadable }
        do { _ = try credentials() } catch { problems.append("\(error)") }
        let proofs = [clusterSecretFile, tlsCertificateFile, tlsKeyFile, tlsCAFile, tlsCAKeyFile]
        if proofs.allSatisfy({ $0 == nil }), !Files.exists(clusterSecretPath) { return problems }
        do { _ = try user.withRights { try loadProof() } } catch { problems.append("\(error)") }
        return problems
    }

    /// Reads the agent's state from `state_directory`, and returns nil if there is none.
    ///
    /// - Throws: an error if the state would stop the agent from starting: it is damaged, belongs to another
    ///   node, or can't be decoded, for example because another version wrote it.
    func storedState() throws(StartError) -> DurableState? {
        let name = "the state in \(stateDirectory)"
        var file = TwoSlotFile(directory: stateDirectory)
        let state: DurableState
        do {
            switch try file.load() {
            case .empty: return nil
            case .corrupt(let damage): throw StartError("\(name) can't be read: \(damage)")
            case .loaded(let bytes, _, _):
                state = try JSONDecoder().decode(DurableState.self, from: Data(bytes))
            }
        } catch {
            let guess = error is DecodingError ? ". Possible cause: another version wrote that state" : ""
            let why = DecodingFailure.explanation(of: error) + guess
            throw error as? StartError
                ?? StartError("\(name) can't be read by matriarchd \(MatriarchVersion.version): \(why)")
        }
        guard state.member.name == nodeName else {
            throw StartError(
                "\(name) belongs to node_name = '\(state.member.name)': a member can't be renamed. If this "
                    + "node is that member, and not a copy of it, set node_name back to that value"
            )
        }
        return state
    }
}

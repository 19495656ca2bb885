import Config
import Consensus
import Control
import FoundationEssentials
import Glibc
import Platform
import Postgres
import Supervision

extension Configuration {
    var postgresInstance: PostgresInstance {
        var instance = PostgresInstance(self)
        instance.logDirectory = stateDirectory + "/logs"
        instance.tuningMemory = tuningMemory
        instance.operatorRole = operatorRole
        instance.hasPooler = pgbouncerSocket != nil
        if replicationCertificates != .off, nodeKind == .data {
            instance.replicationTLS = ReplicationTLS(
                runtimeDirectory: runtimeDirectory, isRequired: replicationCertificates == .require)
        }
        return instance
    }

    /// Checks that this node bootstraps alone, so that no election decides whose data the cluster starts
    /// with.
    func checkBootstrapsAlone() throws(StartError) {
        guard bootstrapExpect == 1 else {
            throw StartError(
                "a cluster with existing data is bootstrapped by one node, and the others join it: "
                    + "set bootstrap_expect = 1 here, and leave it out on the others")
        }
        guard nodeKind == .data else { throw StartError("node_kind is witness: it holds no data") }
    }

    func checkNeverRan() throws(StartError) {
        if let state = stateSlots.first {
            throw StartError(
                "\(state) is there: matriarchd has run here. If this node is in no cluster, move state.a and "
                    + "state.b away")
        }
    }

    /// Checks that a node that has never run may bootstrap. Afterwards the cluster's document counts.
    func checkBootstrap() throws(StartError) {
        if let obstacle = obstacleToBootstrap, stateSlots.isEmpty { throw StartError("\(obstacle)") }
    }

    /// For --check-config: the problems that would stop the start although every setting is valid. Nothing is
    /// created.
    ///
    /// matriarchd never runs as root. So root checks files with the rights of the agent's user, and leaves
    /// out the directories, which systemd may have yet to make.
    func startProblems() -> [String] {
        let isRoot = geteuid() == 0
        var problems: [String] = []
        do throws(PreflightFailure) {
            // A witness runs no Postgres.
            if nodeKind == .data {
                if isRoot {
                    try postgresInstance.checkPrograms()
                    try postgresInstance.checkVersion()
                    try postgresInstance.checkDataDirectoryPath()
                    try postgresInstance.checkWALDirectory()
                } else {
                    try postgresInstance.preflight()
                }
            }
        } catch {
            problems.append(error.description)
        }
        if !isRoot, let problem = stateProblem() { problems.append(problem) }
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

    /// Why the state that is there would stop the start: another version may have written it.
    private func stateProblem() -> String? {
        let state = "the state in \(stateDirectory)"
        var file = TwoSlotFile(directory: stateDirectory)
        do {
            switch try file.load() {
            case .empty: return nil
            case .corrupt(let damage): return "\(state) can't be read: \(damage)"
            case .loaded(let bytes, _, _):
                let owner = try JSONDecoder().decode(DurableState.self, from: Data(bytes)).member.name
                return owner == nodeName ? nil : "\(state) belongs to node_name = '\(owner)'"
            }
        } catch { return "\(state) can't be read by matriarchd \(Release.version): \(error)" }
    }
}

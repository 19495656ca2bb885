import Config
import Consensus
import Control
import Glibc
import Peers
import Platform
import Supervision

/// What the settings become for the node: its own record, its seeds, and what a cluster founded here starts
/// with.
extension Configuration {
    func nodeSettings() throws -> NodeSettings {
        var settings = NodeSettings(
            member: try ownRecord(), clusterName: clusterName,
            seeds: peers.map { seed($0) }, foundersExpected: bootstrapExpect,
            primaryRegion: primaryRegion, lease: leaseDuration,
            heartbeat: heartbeatInterval, maximumLagOnFailover: maximumLagOnFailover,
            coldStartWait: coldStartWait, stopTimeout: stopTimeout, credentials: try credentials(),
            agentVersion: Release.version)
        settings.wantedRegion = isSet("primary_region") ? primaryRegion : nil
        settings.synchronousMode = synchronousMode.durability
        renew(&settings)
        return settings
    }

    /// Sets what may change while the node runs, at the start and at each reload.
    func renew(_ settings: inout NodeSettings) {
        settings.stopTimeout = stopTimeout
        settings.drainTimeout = drainTimeout
        settings.coldStartWait = coldStartWait
        settings.deadMemberRemoval = deadMemberRemoval
        settings.syncDrop = syncDrop
        settings.synchronousRegions = synchronousRegions
        settings.hangFailover = hangFailover == .on
        settings.cascadesByRegion = cascade == .region
    }

    private func ownRecord() throws -> Member {
        guard !nodeAddress.isEmpty else {
            throw StartError(
                "node_address is not set and this machine has no address but loopback: set node_address to "
                    + "where "
                    + "peers and clients reach this node")
        }
        return Member(
            id: MemberID(nodeName), instance: "", address: nodeAddress, postgresPort: postgresPort,
            peerPort: peerPort, region: region, kind: nodeKind == .witness ? .witness : .data, tags: tags,
            joined: WallClock.now().seconds)
    }

    private func seed(_ peer: Config.PeerAddress) -> Supervision.PeerAddress {
        let prefix = peer.lookup == .host ? "" : Agent.seedGroupPrefix
        return Supervision.PeerAddress(member: nil, host: prefix + peer.host, port: peer.port ?? peerPort)
    }

    /// Passwords count only where a cluster is founded; a joining node is handed the cluster's.
    private func credentials() throws -> Credentials {
        Credentials(
            operatorRole: operatorRole,
            operatorPassword: try password(operatorPassword, operatorPasswordFile, "operator_password_file"),
            adminRole: adminRole, replicationRole: replicationRole,
            replicationPassword: try password(
                replicationPassword, replicationPasswordFile, "replication_password_file"))
    }

    private func password(_ given: Secret?, _ file: String?, _ key: String) throws -> String {
        if let given { return given.text }
        guard let file, Files.exists(file) else { return SecureRandom.password() }
        let bytes: [UInt8]
        do { bytes = try Files.readAll(file, limit: 4096) } catch {
            throw StartError("\(key) = '\(file)': \(error): this user must be able to read it")
        }
        guard let text = String(validating: bytes, as: UTF8.self) else {
            throw StartError("\(key) = '\(file)': it is not UTF-8: save the file as UTF-8")
        }
        let line = text.split(whereSeparator: \.isNewline).first.map(String.init) ?? ""
        guard !line.isEmpty else {
            throw StartError("\(key) = '\(file)': it is empty: its first line must be the password")
        }
        return line
    }
}

/// The cluster's passwords where the operator finds them, mode 0600.
final class CredentialFiles {
    private let loop: EventLoop
    private let operatorPath: String
    private let replicationPath: String
    /// Those that the settings name, and nobody has written yet.
    private let named: (operatorFile: String?, replicationFile: String?)
    private let retryEvery: Duration
    /// As the committed document has them.
    private var wanted: Credentials?
    private var isBusy = false
    /// Why the last attempt failed.
    private(set) var complaint: String?

    init(_ configuration: Configuration, loop: EventLoop, retryEvery: Duration = .seconds(10)) {
        self.loop = loop
        self.retryEvery = retryEvery
        operatorPath = configuration.operatorPasswordPath
        replicationPath = configuration.stateDirectory + "/replication_password"
        named = (configuration.operatorPasswordFile, configuration.replicationPasswordFile)
    }

    func follow(_ credentials: Credentials) {
        guard credentials != wanted else { return }
        wanted = credentials
        if !isBusy { write(credentials) }
    }

    /// On a thread that ends with it: this is done once in an agent's life.
    private func write(_ credentials: Credentials) {
        isBusy = true
        let files = [
            (operatorPath, credentials.operatorPassword), (replicationPath, credentials.replicationPassword),
        ]
        let wanted = [
            (named.operatorFile, credentials.operatorPassword),
            (named.replicationFile, credentials.replicationPassword),
        ].compactMap { file, password in file.map { ($0, password) } }
        do {
            let worker = try WorkerThread(name: "passwords", loop: loop, capacity: 1)
            defer { worker.stop(join: false) }
            let work: @Sendable () -> String? = {
                CredentialFiles.store(files) ?? CredentialFiles.store(wanted.filter { !Files.exists($0.0) })
            }
            try worker.submit(work) { [weak self] failure in
                self?.finish(credentials, failure)
            }
        } catch { finish(credentials, "\(error)") }
    }

    private func finish(_ credentials: Credentials, _ failure: String?) {
        if let failure, failure != complaint {
            Log.warning("the cluster's passwords can't be written down: \(failure)")
        }
        complaint = failure
        if failure == nil, credentials == wanted {
            isBusy = false
            return
        }
        loop.at(BootClock.now() + retryEvery.nanoseconds) { [weak self] in
            if let self, let wanted = self.wanted { self.write(wanted) }
        }
    }

    /// - Returns: why that failed.
    private static func store(_ files: [(String, String)]) -> String? {
        do {
            for (path, password) in files {
                let content = Array((password + "\n").utf8)
                if (try? Files.readAll(path, limit: 4096)) == content, chmod(path, 0o600) == 0 { continue }
                try Files.replaceDurably(path, content, mode: 0o600)
            }
            return nil
        } catch { return "\(error)" }
    }
}

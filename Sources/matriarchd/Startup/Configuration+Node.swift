import Config
import Consensus
import Control
import Migration
import Platform
import Postgres
import Supervision

/// Converts the configuration into `NodeSettings`: this node's member record, the peers to contact first (the
/// seeds), and the initial values for a cluster that this node bootstraps.
extension Configuration {
    func nodeSettings() throws -> NodeSettings {
        var settings = NodeSettings(
            member: try ownRecord(), clusterName: clusterName,
            seeds: peers.map { seed($0) }, bootstrapExpect: nodeKind == .proxy ? nil : bootstrapExpect,
            primaryRegion: primaryRegion, lease: leaseDuration,
            heartbeat: heartbeatInterval, maximumLagOnFailover: maximumLagOnFailover,
            coldStartWait: coldStartWait, stopTimeout: stopTimeout, credentials: try credentials(),
            agentVersion: MatriarchVersion.version)
        (settings.leastLease, settings.replayDelay) = (minimumLeaseForWatchdog, replayDelay)
        settings.wantedRegion = isSet("primary_region") ? primaryRegion : nil
        settings.freshKey = SecureRandom.key()
        settings.timelineGap += Timeline(SecureRandom.seed() % 32)
        for setting in SharedSetting.allCases { setting.definition.request(self, &settings.initial) }
        // An adopted data directory keeps the Postgres parameters that it had, so automatic tuning is off for
        // it unless the operator has set `tuning`.
        if !isSet("tuning"), postgresInstance.hasAdoptedUntunedData { settings.initial.tuning = false }
        do { settings.adoptedAccess = try postgresInstance.adoptedAccess() } catch {
            throw StartError(
                "the access rules (pg_hba.conf) of the adopted data directory can't be used: \(error)")
        }
        settings.source = try sourceLogin()
        settings.namesOperatorPassword =
            operatorPassword != nil || operatorPasswordFile.map(Files.exists) == true
        renew(&settings)
        return settings
    }

    /// Returns the login for the external primary that a standby cluster replicates from, or nil if
    /// `standby_source` is not set. A missing password file does not stop the agent from starting, because
    /// the cluster may have been promoted long ago and no longer need the file.
    private func sourceLogin() throws -> SourceConnectionSettings? {
        guard let source = standbySource else { return nil }
        let (key, file) = ("standby_source_password_file", standbySourcePasswordFile)
        var text = source.password?.text ?? ""
        if let file, Files.exists(file) {
            text = try password(nil, file, key)
        } else if let file {
            Log.warning("\(key) does not exist", [("file", file)])
        }
        return SourceConnectionSettings(source, password: text)
    }

    /// Copies into `settings` the values that may change while the node runs. The agent calls this at its
    /// start and at each reload.
    func renew(_ settings: inout NodeSettings) {
        (settings.stopTimeout, settings.hook) = (stopTimeout, hookCommand)
        settings.drainTimeout = drainTimeout
        settings.coldStartWait = coldStartWait
        settings.deadMemberRemoval = deadMemberRemoval
        settings.syncDrop = syncDrop
        settings.synchronousRegions = synchronousRegions
        settings.hangFailover = hangFailover == .on
        settings.hangTimeout = hangTimeout
        settings.cascadesByRegion = cascade == .region
        (settings.usesRepository, settings.prefersRepository) = (
            cloneFrom != .member, cloneFrom == .repository
        )
    }

    private func ownRecord() throws -> Member {
        guard !nodeAddress.isEmpty else {
            throw StartError(
                "node_address is not set and this machine has only a loopback address: set node_address to "
                    + "the address at which peers and clients reach this node")
        }
        var member = Member(
            id: MemberID(nodeName), instance: "", address: nodeAddress, postgresPort: postgresPort,
            peerPort: peerPort, region: region, kind: nodeKind == .witness ? .witness : .data, tags: tags,
            joined: WallClock.now().seconds)
        member.zone = zone
        if nodeKind == .proxy { member.becomeProxy() }
        return member
    }

    private func seed(_ peer: Config.PeerAddress) -> Supervision.PeerAddress {
        let prefix = peer.lookup == .host ? "" : Supervision.PeerAddress.groupPrefix
        return Supervision.PeerAddress(member: nil, host: prefix + peer.host, port: peer.port ?? peerPort)
    }

    /// Returns the configured role names and passwords, with a random password where none is configured.
    /// These passwords are used only if this node bootstraps the cluster. A joining node receives the
    /// cluster's passwords instead.
    func credentials() throws -> Credentials {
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
            throw StartError(
                "\(key) = '\(file)': \(error): the user that runs matriarchd must be able to read this file")
        }
        do { return try PasswordValidator.read(bytes, ignoresLaterLines: true) } catch {
            throw StartError("\(key) = '\(file)': the password \(error)")
        }
    }
}

extension SourceConnectionSettings {
    init(_ address: StandbySourceConninfo, password: String) {
        self.init(
            hosts: zip(address.hosts, address.ports).map { Host(address: $0, port: $1) }, role: address.user,
            password: password, parameters: address.parameters)
    }
}

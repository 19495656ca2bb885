import Consensus
import Supervision

/// The cluster secret as one agent uses it on its links, as the daemon's `PeerNetwork` does. A secret is its
/// own key identity here.
struct LinkKeys {
    static let first = "first secret"

    let current: String
    private var former: String?
    private var behind: [StateDirectoryID] = []

    /// - Parameter document: the newest that the agent has accepted.
    init(file: String, _ document: ClusterDocument?) {
        guard let document, let security = document.security, let secret = security.secret,
            file == secret.current || secret.retired.contains(file)
        else {
            current = file
            return
        }
        (current, former) = (secret.current, secret.former)
        behind = security.behind.compactMap(document.instance)
    }

    init(of machine: Machine, _ hard: HardState<ClusterDocument>) {
        self.init(file: machine.secretFile, (hard.accepted ?? hard.committed)?.document)
    }

    /// Whether a link comes about between this agent and another, whichever of them dials.
    func meets(_ other: LinkKeys, own: StateDirectoryID, theirs: StateDirectoryID) -> Bool {
        current == other.current || former == other.current && behind.contains(theirs)
            || other.former == current && other.behind.contains(own)
    }
}

extension Machine {
    /// Whether this machine's agent and that one's accept each other's secret.
    func sharesSecret(with peer: Machine) -> Bool {
        guard world.hasRotatedSecret else { return true }
        let keys = [self, peer].map { LinkKeys(of: $0, $0.agent.node?.hard ?? $0.agent.durable.hard) }
        return keys[0].meets(keys[1], own: agent.durable.instance, theirs: peer.agent.durable.instance)
    }

    /// The agent rewrites its secret's file when it has stored the commit of a rotation.
    func stored(_ state: DurableState) {
        guard world.hasRotatedSecret else { return }
        secretFile = LinkKeys(file: secretFile, state.hard.committed?.document).current
    }

    /// The agent has lost or never had the state of a member, so it can't catch up with a rotation.
    func needsSecretFile(_ document: ClusterDocument) -> Bool {
        isRolledBack || document.instance(of: id) != agent.durable.instance
            || agent.durable.hard.accepted?.document.instance(of: id) != agent.durable.instance
    }
}

extension PostgresModel {
    /// The password of the replication role travels in the WAL.
    var replicationPassword: String {
        guard let change = world.passwordChanges.last(where: { hasReplayed($0.log) }) else {
            return machine.settings.credentials.replicationPassword
        }
        return change.password
    }

    private func hasReplayed(_ part: Log) -> Bool {
        directory.map { world.wal.contains(part, in: $0.log) } ?? false
    }

    func setReplicationPassword(_ password: String) {
        guard isWritable, password != replicationPassword else { return }
        append(WriteAheadLog.checkpointBytes, write: nil)
        if let log = directory?.log { world.passwordChanges.append((log, password)) }
    }

    /// Why this server and a standby do not accept each other; nil when they do.
    ///
    /// - Parameter mayFallBack: an operation tries the former passwords; a walreceiver by itself does not.
    func loginRefusal(_ upstream: Upstream, mayFallBack: Bool) -> String? {
        if upstream.usesSourceRole { return nil }
        let security = directory?.configuration?.security
        if let tls = upstream.tls {
            guard let security, security.tls != .off else { return "the server does not support SSL" }
            guard tls.keys.trusts(security.keys), security.keys.trusts(tls.keys) else {
                return "certificate verify failed"
            }
        } else if security?.tls == .required {
            return "no pg_hba.conf entry without encryption"
        }
        let offered = [upstream.password] + (mayFallBack ? upstream.formerPasswords : [])
        return offered.contains(replicationPassword) ? nil : "password authentication failed"
    }
}

extension ClusterKeys {
    /// A certificate comes with a chain through all former authorities of its holder.
    fileprivate func trusts(_ other: ClusterKeys) -> Bool {
        let roots = [current] + (isFormerValid ? former.prefix(1) : [])
        return roots.contains { $0 == other.current || other.former.contains($0) }
    }
}

extension World {
    /// What an operator asks of the cluster's security.
    enum Precaution: CaseIterable { case secret, replicationPassword, operatorPassword, tlsOn, tlsOff }

    func take(_ precaution: Precaution, at machine: Machine) {
        let fresh = "\(precaution) of \(now)"
        var change = SettingsChange()
        switch precaution {
        case .secret:
            guard let hard = machine.agent.node?.hard else { return }
            let former = LinkKeys(of: machine, hard).current
            hasRotatedSecret = true
            let secret = RotatedSecret(current: fresh, former: former, retired: [former])
            ask(.secure(.keys(key: fresh, secret: secret)), of: machine)
        case .replicationPassword: ask(.secure(.replicationPassword(fresh)), of: machine)
        case .operatorPassword: ask(.secure(.operatorPassword(fresh)), of: machine)
        case .tlsOn, .tlsOff:
            change.tls = precaution == .tlsOn
            ask(.configure(change), of: machine)
        }
    }

    /// An operator copies the secret's file to the machines whose agents ask for it.
    func handOutSecret() {
        guard let document = newestCommitted?.document, let secret = document.security?.secret else { return }
        for machine in machines where machine.needsSecretFile(document) {
            machine.secretFile = secret.current
        }
    }
}

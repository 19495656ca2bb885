import Config
import Consensus
import Control
import Glibc
import Peers
import Platform
import Postgres
import Supervision

/// Compares the settings of a running node with the settings for its next start. It finds the changes that
/// would keep the node from restarting, or from returning as the same cluster member.
struct ConfigurationChangeCheck {
    let running: Configuration
    let next: Configuration

    /// One message for each harmful change. Reading this property may block on a disk or a DNS server.
    var problems: [String] {
        let changes = running.changes(to: next)
        if changes.isEmpty { return [] }
        // An unreadable state file is ignored here, because `Configuration.startProblems` reports it.
        let document = (try? running.storedState())?.hard.committed?.document
        return changes.compactMap { change in
            (problem(onThisMachine: change) ?? document.flatMap { problem(with: change, in: $0) })
                .map { "\(change.origin): \(change.key) = '\(change.new)': \($0)" }
        }
    }

    private func problem(onThisMachine change: SettingChange) -> String? {
        let (value, hasData) = (change.new, next.nodeKind == .data)
        if value.isEmpty || value == "0" { return nil }
        switch change.key {
        case "postgres_port", "proxy_port", "proxy_readonly_port", "http_port", "peer_port":
            return next.obstacle(to: change.key, Int(value) ?? 0).map { "\($0.cause): \($0.remedy)" }
        case "listen_address": return next.obstacle(to: change.key, 0)?.cause ?? listenAddressProblem
        case "node_address": return addressProblem ?? listenAddressProblem
        case "proxy_pooler_port" where hasData:
            return next.obstacle(to: change.key, next.proxyPoolerPort) == nil
                ? "nothing listens on that port, so no client could connect: start the pooler first" : nil
        case "proxy_socket_directory":
            return Files.isDirectory(value)
                ? nil : "there is no such directory: create it, owned by the user that runs matriarchd"
        case "hook_command", "pgbackrest_program":
            return access(value, X_OK) == 0 ? nil : "there is no such program: install it, with mode 0755"
        default: return nil
        }
    }

    /// Why the new `node_address` can't be used; nil if it can. A node behind NAT never has its address on a
    /// local interface. So a non-local address is a mistake only if the running address is local.
    private var addressProblem: String? {
        let answer = Resolver.addresses(of: next.nodeAddress, port: 0)
        if let failure = answer.failure {
            return
                "\(failure): fix the host name or DNS, so that `getent hosts \(next.nodeAddress)` shows an "
                + "address"
        }
        guard Self.isOwn(running.nodeAddress), !Self.isOwn(next.nodeAddress) else { return nil }
        return "this machine does not have that address. Add the address to a network interface before "
            + "you restart matriarchd"
    }

    /// A message if the node would listen only at an address to which the other members do not connect; nil
    /// otherwise.
    private var listenAddressProblem: String? {
        let addresses = Resolver.addresses(of: next.nodeAddress, port: 0).addresses
        guard let only = SocketAddress(host: next.listenAddress, port: 0), !addresses.contains(only),
            !SocketAddress.listening(on: "*", port: 0).contains(only), !next.peers.isEmpty,
            only.isLoopback || addresses.contains(where: { !$0.isLoopback && Self.isOwn($0.host) })
        else { return nil }
        return "the node would listen at \(next.listenAddress) only, but the other members connect to "
            + "\(next.nodeAddress)"
    }

    /// Returns whether `host` resolves to an address of this machine. If the network interfaces can't be
    /// listed, any resolved address counts as local, so that this failure does not reject a valid setting.
    static func isOwn(_ host: String) -> Bool {
        Resolver.addresses(of: host, port: 0).addresses.contains {
            (try? ResolvedNetworks.has($0.host)) ?? true
        }
    }

    private func problem(with change: SettingChange, in document: ClusterDocument) -> String? {
        let move = "stop the node, move \(change.old) to the new path, and start the node"
        switch change.key {
        case "cluster_name" where change.new != document.clusterName:
            return "a cluster can't be renamed: set cluster_name back to '\(document.clusterName)'"
        case "node_kind" where change.new != document.member(MemberID(running.nodeName))?.kindName:
            return
                "node_kind can't be changed while the node is a member: first run `matriarch member "
                + "remove`, then let the node join again"
        case "state_directory" where !Files.isSame(change.old, change.new):
            return "the member's state is not in that directory: " + move
        case "data_directory" where running.nodeKind == .data && !Files.isSame(change.old, change.new):
            return "the member's data is not in that directory: " + move
        case "cluster_secret_file", "tls_ca_file":
            guard document.members.count > 1, !keepsAuthentication else { return nil }
            let refusal =
                "the other members would refuse this member, because it would no longer authenticate as it "
                + "does now. To change the cluster secret, use `matriarch secret rotate` instead"
            let toCertificates =
                ". If you are switching to tls_ca_file, remove the secret only after every member has a "
                + "certificate from that CA"
            return next.tlsCAFile == nil ? refusal : refusal + toCertificates
        default: return nil
        }
    }

    /// Whether the node would still authenticate to its peers in the same way: with the same cluster secret,
    /// or with a CA both before and after. Files that can't be loaded count as unchanged, because
    /// `Configuration.startProblems` reports them.
    private var keepsAuthentication: Bool {
        // Without a CA or a secret file, `loadProof` could create a new secret, and a check must not create
        // files.
        guard next.tlsCAFile != nil || Files.exists(next.clusterSecretPath) else { return false }
        let proofs = try? AgentUser(of: running).withRights {
            (try running.loadProof(), try next.loadProof())
        }
        guard let (old, new) = proofs else { return true }
        return old.secret != nil && old.secret == new.secret
            || running.tlsCAFile != nil && next.tlsCAFile != nil
    }
}

extension Configuration {
    /// The settings that the most recent agent recorded since the machine booted; nil if there is no record.
    private var recorded: Configuration? {
        (try? Files.readText(recordPath)).map(withValues(ofRecord:))
    }

    /// The settings of the agent that is running in this runtime directory; nil if no agent runs there, or if
    /// it has recorded no settings.
    var ofRunningAgent: Configuration? {
        Sockets.hasListener(ControlServer.socketPath(runtimeDirectory)) ? recorded : nil
    }

    /// The settings that a starting agent should use. If Postgres is still running, the settings that only a
    /// restart of the whole node can change keep the values that the previous agent recorded.
    var besideRunningPostgres: Configuration {
        guard let recorded, case let kept = keepingNodeRestartSettings(recorded), kept != self,
            Postmaster.find(recorded.postgresInstance) != nil
        else { return self }
        return kept
    }

    /// Records the settings in effect in a file, so that `--check-config` and the next agent can compare new
    /// settings with them.
    func leaveRecord() {
        do { try Files.replaceDurably(recordPath, Array(record.utf8), mode: 0o644) } catch {
            Log.warning(
                "the agent could not record its running settings, so `matriarchd --check-config` can't "
                    + "compare new settings with them",
                [("error", "\(error)")])
        }
    }
}

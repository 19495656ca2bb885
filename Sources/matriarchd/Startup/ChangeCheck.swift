import Config
import Consensus
import Control
import Glibc
import Peers
import Platform
import Postgres
import Supervision

/// Finds the changes of a running node's settings with which it would not come back as the member that it is.
struct ChangeCheck {
    let running: Configuration
    let next: Configuration

    /// It may wait for a disk or a name server.
    var problems: [String] {
        let changes = running.changes(to: next)
        if changes.isEmpty { return [] }
        // `startProblems` reports a state that can't be read.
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
        case "listen_address": return next.obstacle(to: change.key, 0)?.cause ?? deafness
        case "node_address": return addressProblem ?? deafness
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

    /// A node behind NAT has never had its address, so only the loss of one is a mistake.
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

    private var deafness: String? {
        let addresses = Resolver.addresses(of: next.nodeAddress, port: 0).addresses
        guard let only = SocketAddress(host: next.listenAddress, port: 0), !addresses.contains(only),
            !SocketAddress.listening(on: "*", port: 0).contains(only), !next.peers.isEmpty,
            only.isLoopback || addresses.contains(where: { !$0.isLoopback && Self.isOwn($0.host) })
        else { return nil }
        return "the node would listen at \(next.listenAddress) only, but the other members connect to "
            + "\(next.nodeAddress)"
    }

    /// Interfaces that can't be listed are no reason to refuse anything.
    static func isOwn(_ host: String) -> Bool {
        Resolver.addresses(of: host, port: 0).addresses.contains { (try? OwnNetworks.has($0.host)) ?? true }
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
            guard document.members.count > 1, !keepsProof else { return nil }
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

    /// `startProblems` reports files that can't be loaded.
    private var keepsProof: Bool {
        // Loading would make a new secret then, and a check must not.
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
    /// The settings of the last agent since the boot; nil when it has left no record.
    private var recorded: Configuration? {
        (try? Files.readText(recordPath)).map(withValues(ofRecord:))
    }

    /// Nil unless an agent runs in this runtime directory.
    var ofRunningAgent: Configuration? {
        Sockets.answers(ControlServer.socketPath(runtimeDirectory)) ? recorded : nil
    }

    /// While Postgres runs, a new agent keeps the values that only a restart of the node changes.
    var besideRunningPostgres: Configuration {
        guard let recorded, case let kept = beside(recorded), kept != self,
            // An agent of release 0.4 may have restarted the node since, and has left the record as it was.
            PostmasterFile(in: recorded.dataDirectory)?.port == String(recorded.postgresPort),
            Postmaster.find(recorded.postgresInstance) != nil
        else { return self }
        return kept
    }

    func leaveRecord() {
        do { try Files.replaceDurably(recordPath, Array(record.utf8), mode: 0o644) } catch {
            Log.warning(
                "the agent could not record its running settings, so `matriarchd --check-config` can't "
                    + "compare new settings with them",
                [("error", "\(error)")])
        }
    }
}

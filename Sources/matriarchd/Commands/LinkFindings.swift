import Config
import Consensus
import Peers
import Supervision

/// Produces the findings of `matriarch doctor` about this node's connections to the other members.
struct LinkFindings {
    let node: any NodeView
    let network: PeerNetwork

    var findings: [DiagnosticFinding] {
        let members = node.document?.members ?? []
        return members.isEmpty ? seedFindings() : linkFindings(members) + replicationFindings(members)
    }

    /// Advises turning on TLS if replication between the members is unprotected. Only the primary reports
    /// this, because it concerns the whole cluster.
    private func replicationFindings(_ members: [Member]) -> [DiagnosticFinding] {
        guard let document = node.document, document.primary?.member == node.me,
            members.count(where: { $0.kind == .data }) > 1, document.security?.tls.isUsed != true,
            node.configuration.replicationCertificates == .off
        else { return [] }
        let problem =
            "replication between the members is in plain text, or uses `ssl` without verifying "
            + "certificates: anybody on the network can read or change the WAL"
        let remedy =
            document.security?.wantsTLS == true
            ? "TLS will be enabled automatically once every data member is reachable and runs this version "
                + "of Matriarch: see matriarch status"
            : "matriarch config set tls=on"
        return [.advice("tls", problem, remedy: remedy)]
    }

    /// Reports which addresses from the `peers` setting are connected, and why the others are not. These
    /// findings are used while this node is in no cluster.
    private func seedFindings() -> [DiagnosticFinding] {
        node.settings.seeds.flatMap { seed -> [DiagnosticFinding] in
            let places = network.places(of: seed.target)
            if places.isEmpty, seed.host.hasPrefix(PeerAddress.groupPrefix) {
                return [
                    DiagnosticFinding(
                        .warning, "peers", "\(seed.host) does not resolve to any node other than this one",
                        remedy: "start the other nodes, or fix the DNS records of that name")
                ]
            }
            return places.map(finding)
        }
    }

    private func finding(_ place: PeerAddressStatus) -> DiagnosticFinding {
        let address = place.endpoint
        if let peer = place.peer {
            return DiagnosticFinding(.note, "peers", "connected to \(peer) at \(address)")
        }
        guard let failure = place.failure else {
            return DiagnosticFinding(.note, "peers", "trying to connect to \(address)")
        }
        return DiagnosticFinding(
            .warning, "peers", "no connection to \(address): \(failure)", remedy: remedy(failure, at: address)
        )
    }

    /// Reports the members with which a connection is missing. Each pair of agents has two connections, one
    /// opened by each side, so this node can check both directions.
    private func linkFindings(_ members: [Member]) -> [DiagnosticFinding] {
        let others = members.filter { $0.id != node.me }
        let there = Set(network.reachable.map(\.name))
        let here = Set(network.incomingPeers.map(\.name))
        let absent = node.status().members.filter { !$0.reachable }.map(\.name)
        var findings: [DiagnosticFinding] = []
        for member in others where !there.contains(member.id.name) || !here.contains(member.id.name) {
            let isHere = there.contains(member.id.name)
            let way = isHere ? "from \(member.id) to this node" : "from this node to \(member.id)"
            let goal = isHere ? node.settings.member : member
            let target = PeerTarget(host: goal.address, port: UInt16(clamping: goal.peerPort))
            let failure = isHere ? nil : network.places(of: target).first?.failure
            switch failure {
            // An unreachable member is skipped, because the cluster's list of problems already reports it.
            case nil, .noAnswer: if absent.contains(member.id.name) { continue }
            case .noAddress, .refused: break
            }
            findings.append(
                DiagnosticFinding(
                    .warning, "ports",
                    "no agent connection \(way)" + (failure.map { ": \($0)" } ?? ""),
                    remedy: remedy(failure, at: target.endpoint)))
        }
        if findings.isEmpty, absent.isEmpty, !others.isEmpty {
            findings.append(
                DiagnosticFinding(
                    .ok, "ports", "connected in both directions with all \(others.count) other agents"))
        }
        return findings
    }

    private func remedy(_ failure: PeerFailure?, at address: Endpoint) -> String {
        let open =
            "check that the firewall lets the members reach \(address.host) on peer_port (\(address.port))"
        switch failure {
        case nil: return open
        case .noAnswer: return "start matriarchd on \(address.host), and " + open
        case .noAddress: return "fix the host name: `getent hosts \(address.host)` must show its address"
        case .refused(let reason): return remedy(reason)
        }
    }

    private func remedy(_ reason: RefusalReason) -> String {
        switch reason {
        case .otherSecret, .proofRefused, .noSecret, .noCertificate, .otherCertificate, .namesAnother:
            "give both nodes the same cluster_secret_file, or certificates from the same CA, and restart "
                + "matriarchd"
        case .retiredSecret, .ownSecretRetired:
            "copy the current secret from a member to the node that has the old secret, and restart "
                + "matriarchd on that node"
        case .revoked:
            "if the removed node should stay out of the cluster, stop matriarchd on it. If it should "
                + "join again, give it a certificate with a new key"
        case .otherCluster, .ownName, .otherName, .otherVersions, .malformed, .tooManyLinks, .refusedByPeer:
            "fix the reported cause on one of the two nodes and restart matriarchd on that node, or "
                + "correct the `peers` setting"
        }
    }
}

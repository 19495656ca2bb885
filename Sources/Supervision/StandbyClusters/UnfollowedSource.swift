import Consensus

// `standby_source` in a cluster that has a primary of its own. Its operator expects another site to take the
// writes, so this one opens no primary (protocol: Standby clusters).

extension Rule {
    static let unfollowedSource = Rule(
        name: "unfollowed-source",
        why: "A cluster that is told to follow a source, and can't, must not take writes beside that source.",
        remedy:
            "to follow the source, run `matriarch cluster demote`; to take writes here, remove "
            + "standby_source and restart the agents that have it",
        applies: { node in
            // Another member's setting stops no primary that runs.
            node.isLeader && (node.armedEpoch == nil || node.namesUnfollowedSource)
                && node.sourceRefusal != nil && !Rule.killUnarmed.applies(node)
        },
        action: { .wait($0.sourceRefusal) })

    static let recordFormerSource = Rule(
        name: "record-former-source",
        why: "A cluster that release 0.4 promoted must tell its old standby_source from a new one.",
        applies: { node in
            guard node.isLeader, let document = node.document, document.lacksFormerSource else {
                return false
            }
            return node.isOpen && node.raft.canPropose && node.namedSources.allSatisfy { $0 != nil }
        },
        action: { node in
            guard var document = node.document else { return .wait(nil) }
            document.formerSource = node.knownSourceHosts()
            return .propose(document, "the hosts of the former source are recorded")
        })
}

extension ClusterDocument {
    /// Release 0.4 has promoted this cluster. Only a standby cluster begins without a `founding`.
    fileprivate var lacksFormerSource: Bool { founding == nil && source == nil && formerSource == nil }

    /// Whether this cluster neither follows a source, nor has left these hosts by its promotion.
    fileprivate func isUnfollowed(_ hosts: [SourceLogin.Host]) -> Bool {
        source == nil && demotion == nil && !lacksFormerSource
            && !hosts.allSatisfy((formerSource ?? []).contains)
    }
}

extension Node {
    /// See `MemberReport.sourceHosts`.
    var sourceHostsToTell: [SourceLogin.Host]? {
        guard !view.isWitness else { return nil }
        return settings.source?.hosts ?? (document?.lacksFormerSource == true ? [] : nil)
    }

    /// What each data member has last reported.
    fileprivate var namedSources: [[SourceLogin.Host]?] {
        (document?.members ?? []).filter { $0.kind == .data }.map {
            $0.id == me ? sourceHostsToTell : report(of: $0.id)?.report.sourceHosts
        }
    }

    /// The hosts that the document or a member names as the source, sorted.
    func knownSourceHosts() -> [SourceLogin.Host] {
        let hosts = namedSources.flatMap { $0 ?? [] } + (document?.source?.login.hosts ?? [])
        return Set(hosts).sorted { $0.description < $1.description }
    }

    var namesUnfollowedSource: Bool {
        guard let hosts = settings.source?.hosts, !view.isWitness else { return false }
        return document?.isUnfollowed(hosts) == true
    }

    /// Why no member may become primary; nil unless a reachable member names an unfollowed source.
    var sourceRefusal: String? {
        let other = peers.reports.first { heard in
            guard let hosts = heard.report.sourceHosts, heard.member != me else { return false }
            return isReachable(heard.member) && document?.isUnfollowed(hosts) == true
        }
        guard let member = namesUnfollowedSource ? me : other?.member else { return nil }
        return "standby_source is set on \(member), but the cluster is not demoted: no primary opens here, "
            + "since both sites would take writes"
    }
}

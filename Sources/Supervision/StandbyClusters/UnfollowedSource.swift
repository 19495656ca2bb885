import Consensus

// This file handles an "unfollowed source": `standby_source` is set, but the cluster is not a standby
// cluster. The operator then expects another site to take the writes, so this cluster starts no primary, to
// prevent a split brain (protocol: Standby clusters).

extension Rule {
    static let unfollowedSource = Rule(
        name: "unfollowed-source",
        why: "The setting standby_source says that another site is the primary, so writes are "
            + "refused to prevent a split brain.",
        remedy:
            "to follow the source cluster, run `matriarch cluster demote`. To accept writes on "
            + "this cluster instead, first make sure that the other site accepts no writes. Then "
            + "remove standby_source and restart the agents on which it was set",
        applies: { node in
            // If the setting is only on another member, it does not stop a primary that is already running.
            // One wrong file on a standby must not interrupt writes.
            node.isLeader && (node.fence.armedEpoch == nil || node.yieldsToOtherSite)
                && node.sourceRefusal != nil && !Rule.killUnarmed.applies(node)
        },
        action: { .wait($0.sourceRefusal) })

    static let recordFormerSource = Rule(
        name: "record-former-source",
        why: "This promoted cluster updates its record of the cluster that it used to follow. "
            + "This is routine.",
        applies: { $0.isLeader && $0.nextFormerSource != nil && $0.isOpen && $0.raft.canPropose },
        action: { node in node.nextFormerSource.map { .propose($0.document, $0.text) } ?? .wait(nil) })
}

extension ClusterDocument {
    /// Whether a `standby_source` setting with these `hosts` must block writes. It must if the cluster
    /// neither follows a source nor is demoted, and one of the hosts is not recorded as the source from
    /// before its promotion.
    fileprivate func isUnfollowed(_ hosts: [SourceConnectionSettings.Host]) -> Bool {
        source == nil && demotion == nil && !lacksFormerSource
            && !hosts.allSatisfy((formerSource ?? []).contains)
    }
}

extension Node {
    /// The hosts in this member's `standby_source`, for its report to the other members. It is nil without
    /// that setting, and on a witness.
    var sourceHostsToTell: [SourceConnectionSettings.Host]? { view.isWitness ? nil : settings.source?.hosts }

    /// The `standby_source` hosts that each data member has last reported, with nil for a member that has
    /// reported none.
    fileprivate var namedSources: [[SourceConnectionSettings.Host]?] {
        (document?.members ?? []).filter { $0.kind == .data }.map {
            $0.id == me ? sourceHostsToTell : peers.report(of: $0.id)?.report.sourceHosts
        }
    }

    /// Returns the sorted hosts that may stay in `standby_source` after a promotion without blocking writes.
    ///
    /// Hosts that were given only to `matriarch cluster demote` are not included. An operator who adds those
    /// hosts to the setting later wants the cluster to refuse writes.
    func hostsToExempt() -> [SourceConnectionSettings.Host] {
        let created = document?.sourceSince == nil ? document?.source?.login.hosts : nil
        let hosts = namedSources.flatMap { $0 ?? [] } + (created ?? []) + (document?.formerSource ?? [])
        return Set(hosts).sorted { $0.description < $1.description }
    }

    /// The next update of the cluster's record of its former source, with a message that describes the
    /// update; nil if none is due.
    ///
    /// A partner site that has stopped answering is forgotten. A former source's host stays exempt from
    /// blocking writes only as long as some member has that host in `standby_source`.
    fileprivate var nextFormerSource: (document: ClusterDocument, text: String)? {
        guard var document, document.source == nil else { return nil }
        if isPartnerGone {
            let hosts = (document.partner?.hosts ?? []).map(\.description).joined(separator: ", ")
            document.partner = nil
            return (
                document,
                "the other site (\(hosts)) has not answered for 90 days. Unless standby_source names "
                    + "that site, this cluster no longer checks it for a split brain"
            )
        }
        guard let exempt = document.formerSource, !exempt.allSatisfy((settings.source?.hosts ?? []).contains),
            document.members.allSatisfy({ $0.kind != .data || $0.id == me || peers.report(of: $0.id) != nil })
        else { return nil }
        let kept = exempt.filter(namedSources.flatMap { $0 ?? [] }.contains)
        guard kept != exempt else { return nil }
        document.formerSource = kept
        return (
            document,
            "hosts of the former source cluster were removed from standby_source on all members. "
                + "Adding those hosts to the setting again would block writes"
        )
    }

    /// Whether this member must not run a primary, because a standby cluster has taken over, or because the
    /// member's own `standby_source` names a site that the cluster does not follow.
    var yieldsToOtherSite: Bool {
        guard !view.isWitness else { return false }
        return isSuperseded || settings.source.map { document?.isUnfollowed($0.hosts) == true } == true
    }

    /// The reason why no member may become the primary. Nil unless a standby cluster has taken over, or this
    /// member or a reachable one has a `standby_source` that names a site that the cluster does not follow.
    var sourceRefusal: String? {
        if let successorRefusal { return successorRefusal }
        let other = peers.reports.first { heard in
            guard let hosts = heard.report.sourceHosts, heard.member != me else { return false }
            return isReachable(heard.member) && document?.isUnfollowed(hosts) == true
        }
        guard let member = yieldsToOtherSite ? me : other?.member else { return nil }
        return "standby_source is set on \(member), but this is not a standby cluster. To prevent a "
            + "split brain, this cluster refuses writes"
    }
}

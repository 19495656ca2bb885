import Consensus

// This file detects a split brain between two sites. After a standby cluster is promoted, it keeps checking
// whether its partner, the site that it followed before, accepts writes too (protocol: Standby clusters).

extension Rule {
    static let askPartner = Rule(
        name: "ask-partner",
        why: "The agent checks the other site regularly, to detect a split brain in which both sites "
            + "accept writes.",
        applies: { $0.isPartnerDue },
        action: { node in
            guard let document = node.document else { return .wait(nil) }
            var hosts: [Upstream] = []
            for login in [node.settings.source, document.partner].compactMap({ $0 }) {
                let new = login.hosts.map { document.upstream(at: $0, as: login) }
                hosts += new.filter { !hosts.contains($0) }
            }
            var survey = SourceProbeRequest(hosts: hosts, systemIdentifier: document.systemIdentifier)
            (survey.purpose, survey.own) = (.partner, node.isOpen ? node.postgres.report?.position : nil)
            survey.isOwnWriting = node.isOpen
            return .order(.surveySource(survey))
        })

    static let awaitPartner = Rule(
        name: "await-partner",
        why: "The site in standby_source may have been promoted while this cluster was down.",
        applies: { node in
            node.isLeader && node.partner.askedAt == nil && node.checksForSuccessor
                && node.now - node.startedAt < PartnerSiteMonitor.longestWait
                && !Rule.killUnarmed.applies(node)
        },
        action: { _ in .wait("asking the hosts in standby_source whether they accept writes") })
}

/// The results of this agent's periodic probes of the partner site, which is the site that the cluster
/// followed before its promotion.
struct PartnerSiteMonitor: Sendable {
    static let interval = Duration.seconds(10)
    /// The maximum time after the agent's start for which the leader delays the primary, while it waits for
    /// the first probe of the partner site.
    static let longestWait = Duration.seconds(5)
    /// The time without an answer after which the partner site is considered gone. The cluster then forgets
    /// the site's connection settings, and stops sending the password to its hosts.
    static let longestSilence = Duration.seconds(7 * 86_400)

    /// The time when the last probe of the partner site ended; nil until the first probe has ended.
    private(set) var askedAt: Instant?
    /// The time since which no host of the partner site has answered with this cluster's system identifier;
    /// nil if the last probe got such an answer.
    private(set) var silentSince: Instant?
    /// Whether the last probe was inconclusive: it found no server, and could not prove that none is running.
    private(set) var isUnanswered = false
    /// The host of the partner site's primary, and the time when that primary was last seen. Nil if no
    /// primary is known to run at that site.
    private(set) var writer: (host: SourceConnectionSettings.Host, at: Instant)?
    /// The host of a primary at the partner site that was promoted from one of this cluster's own timelines,
    /// and so has taken over from this cluster. Nil if none was found.
    var successor: SourceConnectionSettings.Host?

    /// Records the result of a probe of the partner site.
    ///
    /// - Parameter isSure: whether every host has either answered or refused the connection.
    mutating func asked(finding server: SourceClusterStatus.SourceServer?, isSure: Bool, at now: Instant) {
        (askedAt, silentSince) = (now, server == nil ? silentSince ?? now : nil)
        isUnanswered = server == nil && !isSure
        if let server, server.isPrimary { return writer = (server.host, now) }
        // One inconclusive probe must not end the split-brain alarm. The partner's primary is forgotten only
        // after a conclusive probe, or after three probe intervals.
        if isSure || writer.map({ now - $0.at > Self.interval * 3 }) == true { writer = nil }
    }
}

extension Node {
    /// Whether this member must check if the site in `standby_source` took over while this cluster was down.
    /// That is the case while the cluster is not a standby cluster, and the agent has seen no primary accept
    /// writes since it started.
    ///
    /// The check is needed because a `standby_source` that is left over from before a promotion does not
    /// block writes by itself.
    var checksForSuccessor: Bool {
        settings.source != nil && peers.openBeacon == nil && !postgres.wasPrimary && fence.armedEpoch == nil
            && !view.isWitness && document.map { $0.source == nil && $0.demotion == nil } == true
            && document?.systemIdentifier != nil
    }

    fileprivate var isPartnerDue: Bool {
        guard settings.source != nil || view.hasPartner, jobs[.partner] == nil,
            partner.askedAt.map({ now - $0 >= PartnerSiteMonitor.interval }) ?? true
        else { return false }
        return isOpen || checksForSuccessor && !namesUnfollowedSource
    }

    var isPartnerGone: Bool {
        view.hasPartner && partner.silentSince.map { now - $0 > PartnerSiteMonitor.longestSilence } == true
    }

    mutating func handlePartnerProbeResult(_ plan: SourceProbeRequest, _ outcome: PostgresOutcome) {
        guard let document else { return }
        let found = outcome.source ?? SourceClusterStatus()
        let systems = [document.systemIdentifier] + (document.upgrade?.systems ?? [])
        // The partner's host name may have been pointed at this cluster, for example after a migration. This
        // cluster's own primary must not be mistaken for a second primary.
        let isOther = !found.isOwnPrimary(askedBy: plan) && found.failure == nil
        let server = found.server.flatMap { systems.contains($0.systemIdentifier) && isOther ? $0 : nil }
        if server == nil, let doubt = found.doubts.first, isOpen, !partner.isUnanswered {
            record(
                .note, .notice,
                "\(me) can't tell whether the other site accepts writes (\(doubt)). This regular "
                    + "check detects a split brain between two sites, and will be repeated")
        }
        partner.asked(finding: server, isSure: outcome.result == .done && found.doubts.isEmpty, at: now)
        guard let server, server.isPrimary, checksForSuccessor else { return }
        let promotions = document.activeLineages.filter { $0.epoch > 0 }
        if server.forks.contains(where: { fork in promotions.contains { $0.timeline == fork.parent } }) {
            partner.successor = server.host
        }
    }

    var splitBrain: Problem? {
        guard let host = partner.writer?.host, writesAsPrimary, !view.refusesWrites else { return nil }
        return .alarm(
            .splitBrain, of: me.name, "\(me): both this cluster and the other site at \(host) accept writes",
            remedy: "first keep the applications away from one site. Then save the rows that only that "
                + "site has. Then run `matriarch cluster demote` at that site, or stop its primary if "
                + "Matriarch does not manage the site")
    }
}

import Consensus

// After a standby cluster is promoted, it keeps looking for a primary at its partner, the site that it
// followed before. It tells such a primary of the promotion, and raises an alarm if that primary goes on
// (protocol: Standby clusters).

extension Rule {
    static let askPartner = Rule(
        name: "ask-partner",
        why: "The agent regularly looks for a primary at the other site, so that both sites do not "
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
            (survey.purpose, survey.own, survey.isOwnWriting) = (
                .partner, node.postgres.report?.position, true
            )
            survey.notice = StandbySource.promotionNotice(ofSlot: document.sourceSlot)
            return .order(.surveySource(survey))
        })
}

/// The results of this agent's periodic probes of the partner site, which is the site that the cluster
/// followed before its promotion.
struct PartnerSiteMonitor: Sendable {
    /// The pause between two probes while the partner site follows this cluster, or rejects its login.
    static let interval = Duration.seconds(10)
    /// The pause otherwise. It is short, because a returning partner waits only briefly for the notice.
    static let shortInterval = Duration.seconds(1)
    /// The time without an answer after which the partner site is considered gone. The cluster then forgets
    /// the site's connection settings, and stops sending the password to its hosts.
    static let longestSilence = Duration.seconds(90 * 86_400)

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
    /// Whether the last probe showed that no primary is about to open at the partner site.
    var isCalm = false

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
    fileprivate var isPartnerDue: Bool {
        guard settings.source != nil || view.hasPartner, jobs[.partner] == nil, isOpen,
            document?.isCopy == false
        else { return false }
        let pause = partner.isCalm ? PartnerSiteMonitor.interval : PartnerSiteMonitor.shortInterval
        return partner.askedAt.map { now - $0 >= pause } ?? true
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
        var server = found.server.flatMap { systems.contains($0.systemIdentifier) && isOther ? $0 : nil }
        if server == nil, let doubt = found.doubts.first, isOpen, !partner.isUnanswered {
            record(
                .note, .notice,
                "\(me) can't tell whether the other site accepts writes (\(doubt)). This regular "
                    + "check detects a split brain between two sites, and will be repeated")
        }
        // A primary that descends from this cluster's own is a promoted follower. That is no lasting split
        // brain: its notice closes this cluster, unless it is a copy for a test.
        let own = document.activeLineages.filter { $0.epoch > 0 }.map(\.timeline)
        if !view.followers.isEmpty, server?.forks.contains(where: { own.contains($0.parent) }) == true {
            server?.isPrimary = false
        }
        partner.asked(finding: server, isSure: outcome.result == .done && found.doubts.isEmpty, at: now)
        let follows = server.map { !$0.isPrimary && $0.position.timeline == plan.own?.timeline } == true
        partner.isCalm = follows || found.isRejected || found.isOwnPrimary(askedBy: plan)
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

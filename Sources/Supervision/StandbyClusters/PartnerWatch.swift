import Consensus

// A promoted cluster keeps asking its partner, the site that it has followed, whether that site accepts
// writes too (protocol: Standby clusters).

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
            var survey = SourceSurvey(hosts: hosts, systemIdentifier: document.systemIdentifier)
            (survey.purpose, survey.own) = (.partner, node.isOpen ? node.postgres.report?.position : nil)
            survey.isOwnWriting = node.isOpen
            return .order(.surveySource(survey))
        })

    static let awaitPartner = Rule(
        name: "await-partner",
        why: "The site in standby_source may have been promoted while this cluster was down.",
        applies: { node in
            node.isLeader && node.partner.askedAt == nil && node.checksForSuccessor
                && node.now - node.startedAt < PartnerWatch.longestWait && !Rule.killUnarmed.applies(node)
        },
        action: { _ in .wait("asking the hosts in standby_source whether they accept writes") })
}

/// What this agent has found at the partner site.
struct PartnerWatch: Sendable {
    static let interval = Duration.seconds(10)
    /// A start of the cluster waits for the first answer no longer than this.
    static let longestWait = Duration.seconds(5)
    /// A partner that has been silent for this long is gone, and is not sent the password any more.
    static let longestSilence = Duration.seconds(7 * 86_400)

    /// When the last question to the partner ended.
    private(set) var askedAt: Instant?
    /// Since when no host of the partner has answered with this cluster's data.
    private(set) var silentSince: Instant?
    /// The last question found neither a server nor proof that none runs.
    private(set) var isUnanswered = false
    /// The partner's primary, and when it was last seen.
    private(set) var writer: (host: SourceLogin.Host, at: Instant)?
    /// A primary of the partner that was promoted from this cluster's history.
    var successor: SourceLogin.Host?

    /// - Parameter isSure: every host has answered or has refused the connection.
    mutating func asked(finding server: SourceView.Server?, isSure: Bool, at now: Instant) {
        (askedAt, silentSince) = (now, server == nil ? silentSince ?? now : nil)
        isUnanswered = server == nil && !isSure
        if let server, server.isPrimary { return writer = (server.host, now) }
        // One lost answer does not end the alarm.
        if isSure || writer.map({ now - $0.at > Self.interval * 3 }) == true { writer = nil }
    }
}

extension Node {
    /// No primary has been open since this agent started, and `standby_source` names a site that the cluster
    /// has left by its promotion. The setting alone then does not keep the cluster closed.
    var checksForSuccessor: Bool {
        settings.source != nil && peers.openBeacon == nil && !postgres.wasPrimary && armedEpoch == nil
            && !view.isWitness && document.map { $0.source == nil && $0.demotion == nil } == true
            && document?.systemIdentifier != nil
    }

    fileprivate var isPartnerDue: Bool {
        guard settings.source != nil || view.hasPartner, jobs.partner == nil,
            partner.askedAt.map({ now - $0 >= PartnerWatch.interval }) ?? true
        else { return false }
        return isOpen || checksForSuccessor && !namesUnfollowedSource
    }

    var isPartnerGone: Bool {
        view.hasPartner && partner.silentSince.map { now - $0 > PartnerWatch.longestSilence } == true
    }

    mutating func concludeQuestionToPartner(_ plan: SourceSurvey, _ outcome: PostgresOutcome) {
        guard let document else { return }
        let found = outcome.source ?? SourceView()
        let systems = [document.systemIdentifier] + (document.upgrade?.systems ?? [])
        // The partner's name may have been pointed at this cluster, as after a migration.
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

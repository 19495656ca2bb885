import Consensus

/// What the rules ask of the committed document at every step, computed once for each commit.
///
/// An idle member steps many times a second and its document changes once a month.
final class DocumentView: Sendable {
    /// The version of the document that this view was computed from.
    let version: Version
    let clusterID: String?
    /// The record of this very instance.
    let mine: Member?
    let isMember: Bool
    let isWitness: Bool
    let primary: PrimaryRecord?
    let isPrimaryMine: Bool
    let lineage: Lineage?
    let hasOpenLineage: Bool
    let waitsForStandby: Bool
    let maySuspendPrimary: Bool
    /// The physical slots that this member keeps: one for each other data member, sorted.
    let slots: [String]
    let asPrimary: ManagedConfiguration?
    let asStandby: ManagedConfiguration?
    /// Where this member streams from as a valid standby, and while its data is not validated yet.
    let upstream: Upstream?
    let joiningUpstream: Upstream?
    let relayRegions: [RelayRegion]
    /// In milliseconds; nil when no change of the lease is pending.
    let wantedLease: Int64?
    let security: Security?
    /// A member is tagged `replicatefrom`, or still streams as such a tag said.
    let hasCascades: Bool
    let hasZones: Bool
    let followsSource: Bool
    /// The cluster is demoted, and its source is not promoted yet.
    let isDemoting: Bool
    let hasPartner: Bool
    /// Freezes of this term and of earlier ones are over.
    let thawedTerm: Term
    let isReleased: Bool
    let diskLimit: Int?
    let upgrade: MajorUpgrade?

    init(_ hard: HardState<ClusterDocument>, for me: MemberID, _ instance: Instance) {
        let document = hard.committed?.document
        let record = document?.member(me)
        let mine = record?.instance == instance ? record : nil
        let others = document?.members.filter { $0.id != me && $0.kind == .data } ?? []
        version = hard.committedVersion
        clusterID = document?.clusterID
        self.mine = mine
        isMember = mine != nil
        isWitness = mine?.kind == .witness
        primary = document?.primary
        followsSource = document?.followsSource ?? false
        isDemoting = document?.demotion != nil
        hasPartner = document?.partner != nil
        thawedTerm = max(document?.primary?.epoch ?? 0, max(document?.sourceSince ?? 0, 1) - 1)
        // The leader of a standby cluster has never been primary.
        let hasBeenPrimary = document?.source == nil || document?.primary?.epoch != 0
        isPrimaryMine = mine != nil && document?.primary?.member == me && hasBeenPrimary
        lineage = document?.currentLineage
        hasOpenLineage = document?.hasOpenPrimary ?? false
        waitsForStandby = document?.durability.waitsForStandby ?? false
        maySuspendPrimary = document?.maySuspendPrimary ?? false
        slots = others.map(\.slotName).sorted()
        asPrimary = document?.configuration(of: me, slots: slots, isPrimary: true)
        asStandby = document?.configuration(of: me, slots: slots, isPrimary: false)
        upstream = mine.flatMap { mine in
            document?.upstream(for: mine, named: mine.synchronousName, from: document?.relay(for: mine))
        }
        joiningUpstream = mine.flatMap { document?.upstream(for: $0, named: $0.joiningName, from: nil) }
        relayRegions = document?.relayRegions ?? []
        wantedLease = document?.wantedLeaseMilliseconds
        security = document?.security
        hasCascades =
            document.map { !$0.cascades.isEmpty || $0.members.contains { $0.replicatesFrom != nil } } ?? false
        hasZones = document?.hasZones ?? false
        isReleased = document?.isReleased ?? false
        diskLimit = document?.diskReadOnlyAt
        upgrade = document?.upgrade
    }

    var refusesWrites: Bool { followsSource || isDemoting }

    /// Whether the committed document differs from the one that this view was computed from.
    func isOutdated(by hard: HardState<ClusterDocument>) -> Bool { hard.committedVersion != version }
}

extension ClusterDocument {
    /// The addresses of the witnesses and proxy members, by their names.
    public var membersWithoutData: [String: String] {
        Dictionary(members.filter { $0.kind != .data }.map { ($0.id.name, $0.address) }) { $1 }
    }

    fileprivate func configuration(
        of me: MemberID, slots: [String], isPrimary: Bool
    ) -> ManagedConfiguration {
        let active = activeLineages.map(\.timeline)
        var newest = active.first
        // A start may also follow the timeline that is reserved for this member and not open yet.
        if let lineage = currentLineage, lineage.status == .reserved, lineage.member == me {
            newest = lineage.timeline
        }
        var configuration = ManagedConfiguration(
            synchronousStandbys: isPrimary ? synchronousStandbys(of: me) : .placeholder,
            memberAddresses: members.map(\.address).sorted(), slots: slots,
            credentials: workingCredentials, lease: lease, isPrimary: isPrimary,
            timeline: newest, history: newest.map { active.contains($0) ? active : [$0] + active })
        configuration.memberNames = members.map(\.id.name)
        configuration.unaliasedAddresses = unaliasedAddresses
        configuration.membersWithoutData = membersWithoutData
        configuration.settings = postgresSettings
        (configuration.backup, configuration.hasPeerOperator) = (backup, hasPeerOperator)
        (configuration.isBorrowing, configuration.keepsOperatorPassword) = (
            source != nil, keepsOperatorPassword
        )
        configuration.formerSourceRole = isPrimary ? formerSourceRole : nil
        configuration.secondBackup = backups(.second)?.policy
        (configuration.isTuned, configuration.isReadOnly) = (isTuned, fullDisk != nil)
        (configuration.clusterID, configuration.security) = (clusterID, security)
        configuration.isQuorum = isPrimary && (durability.isQuorum || durability.isJoint)
        return configuration
    }

    /// - Parameter relay: the cascading standby to stream from; nil to stream from the primary.
    fileprivate func upstream(for member: Member, named name: String, from relay: Member?) -> Upstream? {
        guard let primary, let source = relay ?? self.member(primary.member),
            self.source == nil || source.id != member.id
        else { return nil }
        return upstream(for: member, named: name, from: source, on: primary.timeline)
    }

    func upstream(for member: Member, named name: String, from source: Member, on timeline: Timeline)
        -> Upstream
    {
        let login = memberLogin
        return Upstream(
            member: source.id, address: source.address, port: source.postgresPort, applicationName: name,
            slot: member.slotName, role: login.role, password: login.password, timeline: timeline,
            formerPasswords: login.formerPasswords, tls: login.tls(for: source.id),
            isBorrowed: self.source != nil)
    }
}

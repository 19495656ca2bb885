import Consensus

/// A cache of the values that the rules derive from the committed cluster document (the cluster's shared
/// state, which Raft replicates).
///
/// The values are computed once for each commit, because even an idle member evaluates its rules many times a
/// second, while the document may change only once a month.
final class DocumentCache: Sendable {
    /// The version of the committed document from which these values were computed.
    let version: Version
    let clusterID: String?
    /// This member's entry in the document. It is nil if the member is not listed, or is listed with another
    /// `StateDirectoryID` (the identifier of a state directory).
    let mine: Member?
    let isMember: Bool
    let isWitness: Bool
    let primary: PrimaryRecord?
    let isPrimaryMine: Bool
    /// The record of the promotion that started the primary's timeline; nil if there is no primary yet.
    let lineage: TimelineRecord?
    /// Whether the primary's promotion is complete, so that standbys may follow its timeline.
    let hasOpenLineage: Bool
    let waitsForStandby: Bool
    let maySuspendPrimary: Bool
    /// The sorted names of the physical replication slots that this member keeps, one for each other data
    /// member.
    let slots: [String]
    let asPrimary: ManagedConfiguration?
    let asStandby: ManagedConfiguration?
    /// The server from which this member streams WAL once its data is valid: the primary or a cascading
    /// standby. It is nil if the document does not list this member or names no server for it.
    let upstream: Upstream?
    /// Like `upstream`, but for the time before this member's data is validated. The member then bypasses any
    /// cascading standby, and uses an `application_name` that never counts as a synchronous standby.
    let joiningUpstream: Upstream?
    let relayRegions: [RelayRegion]
    /// The lease duration that an operator has requested, in milliseconds; nil if no change is pending.
    let wantedLease: Int64?
    let security: SecurityConfiguration?
    /// Whether any member has the tag `replicatefrom`, or is still assigned the upstream that this tag chose.
    let hasCascades: Bool
    let hasZones: Bool
    /// Whether this is a standby cluster, which replicates from an external primary, called its source.
    let followsSource: Bool
    /// Whether this cluster has been demoted to become a standby cluster, and is waiting for its future
    /// source to be promoted.
    let isDemoting: Bool
    let hasPartner: Bool
    let followers: [String]
    let successorSite: String?
    /// The latest Raft term whose freeze has ended. In a freeze, a failover stops the standbys from receiving
    /// WAL. A standby that was frozen in this term or an earlier one may stream again.
    let thawedTerm: Term
    let isReleased: Bool
    let diskLimit: Int?
    let upgrade: MajorUpgrade?

    init(_ hard: HardState<ClusterDocument>, for me: MemberID, _ instance: StateDirectoryID) {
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
        (followers, successorSite) = (document?.followers ?? [], document?.successorSite)
        thawedTerm = max(document?.primary?.epoch ?? 0, max(document?.sourceSince ?? 0, 1) - 1)
        // In a standby cluster, the document's `primary` names the leader that streams from the source.
        // Epoch 0 means that this leader has never run as a primary.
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
            document.flatMap {
                $0.upstream(for: mine, named: $0.synchronousName(of: mine), from: $0.relay(for: mine))
            }
        }
        joiningUpstream = mine.flatMap {
            document?.upstream(for: $0, named: $0.joiningApplicationName, from: nil)
        }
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

    /// Returns whether the committed document has changed since these values were computed.
    func isOutdated(by hard: HardState<ClusterDocument>) -> Bool { hard.committedVersion != version }
}

extension ClusterDocument {
    /// The addresses of the members that run no Postgres (witnesses and proxy members), keyed by member name.
    public var membersWithoutData: [String: String] {
        Dictionary(members.filter { $0.kind != .data }.map { ($0.id.name, $0.address) }) { $1 }
    }

    fileprivate func configuration(
        of me: MemberID, slots: [String], isPrimary: Bool
    ) -> ManagedConfiguration {
        let active = activeLineages.map(\.timeline)
        var newest = active.first
        // If a timeline is reserved for this member's unfinished promotion, Postgres may follow that
        // timeline when it starts.
        if let lineage = currentLineage, lineage.status == .reserved, lineage.member == me {
            newest = lineage.timeline
        }
        var configuration = ManagedConfiguration(
            synchronousStandbys: isPrimary ? synchronousStandbys(of: me) : .placeholder,
            memberAddresses: members.map(\.address).sorted(), slots: slots,
            credentials: workingCredentials, lease: lease, isPrimary: isPrimary,
            timeline: newest, history: newest.map { active.contains($0) ? active : [$0] + active })
        // A timeline that is only reserved in this document may have been opened in a later one.
        configuration.abandonedTimelines =
            lineages.filter { $0.status != .reserved && !active.contains($0.timeline) }.map(\.timeline)
        configuration.memberNames = members.map(\.id.name)
        if isPrimary { configuration.copyNames = members.map(\.copyName) }
        configuration.unaliasedAddresses = unaliasedAddresses
        configuration.membersWithoutData = membersWithoutData
        configuration.settings = postgresSettings
        configuration.backup = backup
        configuration.hasPeerOperator = hasPeerOperator
        configuration.isBorrowing = source != nil
        configuration.keepsOperatorPassword = keepsOperatorPassword
        configuration.formerSourceRole = isPrimary ? formerSourceRole : nil
        configuration.secondBackup = backups(.second)?.policy
        configuration.isTuned = isTuned
        (configuration.isReadOnly, configuration.diskLimit) = (fullDisk != nil, diskReadOnlyAt)
        configuration.clusterID = clusterID
        configuration.security = security
        configuration.isQuorum = isPrimary && (durability.isQuorum || durability.isJoint)
        return configuration
    }

    /// Returns the connection settings with which `member` streams WAL, or nil if it has no server to stream
    /// from.
    ///
    /// - Parameter relay: the cascading standby to stream from, or nil to stream from the primary.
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
            usesSourceRole: self.source != nil)
    }
}

extension DocumentCache {
    /// Returns a copy of the connection settings `upstream` that connects to `member` instead.
    func redirecting(_ upstream: Upstream, to member: Member) -> Upstream {
        var other = upstream
        other.member = member.id
        other.address = member.address
        other.port = member.postgresPort
        other.tls?.isOwnCertificate = security?.ownCertificates.contains(member.id) ?? false
        return other
    }
}

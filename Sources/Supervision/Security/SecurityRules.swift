import Consensus

// This file has the rules by which the leader advances and completes changes of the cluster's security
// configuration, such as turning TLS on or rotating a key. Each step waits until the members have applied the
// previous step (protocol: Security).

extension Rule {
    static let noteCertificates = primaryChange(
        "note-certificates",
        why: "A standby must know whether its upstream server uses the built-in TLS certificate or a "
            + "custom one.",
        { $0.nextOwnCertificates }
    ) { document, members in
        document.secure { $0.ownCertificates = members }
        if members.isEmpty { return "all members use the built-in TLS certificate again" }
        let names = members.map(\.name).joined(separator: ", ")
        return "\(names) now \(members.count > 1 ? "use" : "uses") a custom TLS certificate instead of "
            + "the built-in one"
    }

    static let stepTLS = primaryChange(
        "step-tls",
        why: "TLS is turned on or off in stages. All members must complete "
            + "one stage before the next begins.",
        { $0.nextTLSStage }
    ) { document, stage in
        document.secure { $0.tls = stage }
        return "TLS between the members is now at the stage '\(stage.rawValue)'. The stages are: off, "
            + "offered (Postgres accepts TLS), used (standbys connect with TLS), required (replication "
            + "without TLS is refused)"
    }

    static let retireKeys = primaryChange(
        "retire-keys",
        why: "After a rotation, the old cluster secret stays valid only for members that do not have "
            + "the new one yet.",
        { $0.nextBehind }
    ) { document, behind in
        document.secure { security in
            security.behind = behind
            guard behind.isEmpty else { return }
            security.keys.isFormerValid = false
            security.secret?.former = nil
        }
        return behind.isEmpty
            ? "the key rotation is complete: the agents' old keys are no longer valid"
            : "key rotation: the agents' old keys remain valid only for members that lack the new ones: "
                + "\(behind.map(\.name).joined(separator: ", "))"
    }

    static let retirePasswords = primaryChange(
        "retire-passwords",
        why: "Former replication passwords are kept until every standby has replayed the new one.",
        { $0.isPasswordEverywhere }
    ) { document, _ in
        document.secure { $0.formerReplicationPasswords = [] }
        return "all members have the new password of the replication role"
    }
}

extension Node {
    /// The revision of the cluster's security configuration that is in effect on this machine, or 0 if that
    /// is unknown. If Postgres is not running, the latest committed revision counts as in effect, because
    /// Postgres will be started with that revision.
    var securityRevision: Int {
        guard let security = view.security else { return 0 }
        if view.isWitness { return security.revision }
        if let applied = postgres.applied { return applied.security?.revision ?? 0 }
        let isStarting = [.startPrimary, .startStandby].contains(jobs.foreground?.order.kind)
        return fence.report != nil && !fence.isPostgresAlive && !isStarting ? security.revision : 0
    }

    func securityRevision(of member: MemberID) -> Int {
        member == me ? securityRevision : peers.report(of: member)?.report.securityRevision ?? 0
    }

    /// The security configuration in the newest Raft entry that this node has accepted, even if that entry is
    /// not committed yet. Connections to peers use the keys from this configuration. The reason is that the
    /// old keys of a member stop being accepted (it leaves `SecurityConfiguration.behind`) once the new keys
    /// are on its disk, which may be before the member has stored their commit.
    public var linkSecurity: SecurityConfiguration? {
        (raft.hard.accepted ?? raft.hard.committed)?.document.security
    }

    /// Returns whether `member` has applied the given revision of the security configuration, and also has
    /// the leader's newest Raft entry on disk, so that it keeps the revision after a crash.
    func hasAppliedSecurityRevision(_ revision: Int, _ member: MemberID) -> Bool {
        securityRevision(of: member) >= revision && raft.holdsNewest(member)
    }

    fileprivate var nextTLSStage: TLSStage? {
        guard let security = view.security, let next = security.tls.next(towards: security.wantsTLS),
            isClusterSettled, let document
        else { return nil }
        return document.members.allSatisfy {
            $0.kind == .witness || hasAppliedSecurityRevision(security.revision, $0.id)
        }
            ? next : nil
    }

    fileprivate var nextBehind: [MemberID]? {
        guard let security = view.security, !security.behind.isEmpty, !switchover.isRunning, let document
        else { return nil }
        let behind = security.behind.filter {
            document.member($0) != nil && !hasAppliedSecurityRevision(security.rotatedAt, $0)
        }
        return behind == security.behind ? nil : behind
    }

    fileprivate var isPasswordEverywhere: Void? {
        guard view.security?.formerReplicationPasswords.isEmpty == false, !switchover.isRunning, let document
        else { return nil }
        return membersWithoutPassword(document).isEmpty ? () : nil
    }

    /// Returns the data members that are not known to have replayed the WAL that sets the current replication
    /// password. The result is meaningful only on the primary.
    func membersWithoutPassword(_ document: ClusterDocument) -> [MemberID] {
        let holders = document.members.filter { $0.kind == .data }.map(\.id)
        guard postgres.applied?.credentials == document.credentials, postgres.applied?.isPrimary == true,
            let mark = postgres.configuredAt
        else { return holders }
        return holders.filter { member in
            guard member != me else { return false }
            guard let report = peers.report(of: member)?.report, report.streaming,
                let replayed = report.replayed
            else { return true }
            return report.position?.timeline != mark.timeline || replayed < mark.lsn
        }
    }

    /// Returns whether the member's Postgres presents a certificate that the operator supplied instead of the
    /// built-in certificate. Returns nil if that is unknown.
    func showsOwnCertificate(_ member: MemberID) -> Bool? {
        member == me
            ? postgres.report?.showsOwnCertificate : peers.report(of: member)?.report.showsOwnCertificate
    }

    fileprivate var nextOwnCertificates: [MemberID]? {
        guard let security = view.security, security.tls != .off, !switchover.isRunning, let document else {
            return nil
        }
        let known = security.ownCertificates
        let members = document.members.lazy.map(\.id).filter { showsOwnCertificate($0) ?? known.contains($0) }
        return members.elementsEqual(known) ? nil : Array(members)
    }

    func securityStatus(_ document: ClusterDocument) -> SecurityStatus? {
        guard let security = document.security else { return nil }
        // New access rules that are still waiting for the proxies to be reconfigured are not in effect on any
        // member. Requiring the next revision makes the status list every member as pending.
        let wanted = security.revision + (document.passage?.next == nil ? 0 : 1)
        return SecurityStatus(
            revision: security.revision, tls: security.tls,
            isTLSChanging: security.tls.next(towards: security.wantsTLS) != nil,
            hasAccessRules: document.wantedAccess != nil,
            pending: document.members.map(\.id).filter { securityRevision(of: $0) < wanted }.map(\.name),
            withFormerSecret: security.behind.map(\.name),
            isPasswordSpreading: !security.formerReplicationPasswords.isEmpty)
    }
}

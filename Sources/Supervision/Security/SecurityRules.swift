import Consensus

// The primary ends each change of the security part when the members have taken it (protocol: Security).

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
    /// The revision of the security part that is in force on this machine; 0 when none is known to be. A
    /// Postgres that does not run is started with the document's.
    var securityRevision: Int {
        guard let security = view.security else { return 0 }
        if view.isWitness { return security.revision }
        if let applied = postgres.applied { return applied.security?.revision ?? 0 }
        let isStarting = [.startPrimary, .startStandby].contains(jobs.foreground?.order.kind)
        return fence.report != nil && !isAlive && !isStarting ? security.revision : 0
    }

    func securityRevision(of member: MemberID) -> Int {
        member == me ? securityRevision : report(of: member)?.report.securityRevision ?? 0
    }

    /// The newest keys that this node has accepted, committed or not. The links to the peers use these,
    /// because a member leaves `Security.behind` when they are on its disk, which may be before it has stored
    /// their commit.
    public var linkSecurity: Security? { (raft.hard.accepted ?? raft.hard.committed)?.document.security }

    /// The member has the revision in force, and would come back with it after a crash.
    func hasTaken(_ revision: Int, _ member: MemberID) -> Bool {
        securityRevision(of: member) >= revision && raft.holdsNewest(member)
    }

    fileprivate var nextTLSStage: TLSStage? {
        guard let security = view.security, let next = security.tls.next(towards: security.wantsTLS),
            isClusterSettled, let document
        else { return nil }
        return document.members.allSatisfy { $0.kind == .witness || hasTaken(security.revision, $0.id) }
            ? next : nil
    }

    fileprivate var nextBehind: [MemberID]? {
        guard let security = view.security, !security.behind.isEmpty, !switchover.isRunning, let document
        else { return nil }
        let behind = security.behind.filter {
            document.member($0) != nil && !hasTaken(security.rotatedAt, $0)
        }
        return behind == security.behind ? nil : behind
    }

    fileprivate var isPasswordEverywhere: Void? {
        guard view.security?.formerReplicationPasswords.isEmpty == false, !switchover.isRunning, let document
        else { return nil }
        return membersWithoutPassword(document).isEmpty ? () : nil
    }

    /// On the primary: the data members that are not known to have replayed its replication password.
    func membersWithoutPassword(_ document: ClusterDocument) -> [MemberID] {
        let holders = document.members.filter { $0.kind == .data }.map(\.id)
        guard postgres.applied?.credentials == document.credentials, postgres.applied?.isPrimary == true,
            let mark = postgres.configuredAt
        else { return holders }
        return holders.filter { member in
            guard member != me else { return false }
            guard let report = report(of: member)?.report, report.streaming, let replayed = report.replayed
            else { return true }
            return report.position?.timeline != mark.timeline || replayed < mark.lsn
        }
    }

    /// Whether the member's Postgres presents an operator's certificate; nil when that is not known.
    func showsOwnCertificate(_ member: MemberID) -> Bool? {
        member == me ? postgres.report?.showsOwnCertificate : report(of: member)?.report.showsOwnCertificate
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
        // Rules that wait for the proxies are in force nowhere.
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

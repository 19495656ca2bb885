import Consensus

/// An operator's change to the access rules, a password or the secret. Each may be asked for twice.
public enum SecurityChange: Hashable, Codable, Sendable {
    /// Nil goes back to the default.
    case access(AccessPolicy?)
    case operatorPassword(String)
    case replicationPassword(String)
    /// A new key, and a new secret where the cluster has one. In it `retired` names only `former`.
    case keys(key: String, secret: RotatedSecret?)

    /// What an event says of the change. It holds no value, because everybody can read events.
    fileprivate var summary: String {
        switch self {
        case .access(nil): "the access rules were reset"
        case .access: "the access rules were replaced"
        case .operatorPassword:
            "the password of the administrators' superuser role (postgres by default) is being replaced"
        case .replicationPassword: "the password of the replication role is being replaced"
        case .keys(_, nil): "the agents' certificate authority is being replaced"
        case .keys: "the cluster secret and the agents' certificate authority are being replaced"
        }
    }
}

extension Node {
    /// How many earlier passwords of the replication role a standby tries.
    private static let formerPasswordLimit = 4

    /// On the leader: proposes the change. It needs no open primary, because a wrong rule or password may be
    /// what keeps the primary from opening (protocol: Security).
    mutating func judgeSecurity(_ change: SecurityChange, _ document: ClusterDocument) -> CommandAnswer {
        if switchover.isRunning { return .tryAgain(Node.notNow("a switchover is under way")) }
        if !raft.canPropose {
            return .tryAgain(
                Node.notNow("another change of the cluster's configuration is still in progress"))
        }
        let next = changed(document, by: change)
        if next == document { return CommandAnswer(verdict: .accepted, lines: ["nothing had to be changed"]) }
        if change != .access(nil), let answer = refusal(to: change, document) { return answer }
        record(.security, .notice, "\(change.summary) at an operator's request")
        drive(.propose(next))
        return CommandAnswer(verdict: .accepted, lines: [change.summary])
    }

    private func refusal(to change: SecurityChange, _ document: ClusterDocument) -> CommandAnswer? {
        if let answer = olderAgentRefusal(document) { return answer }
        switch change {
        case .access(let policy?)
        where policy.rules.utf8.count + policy.ident.utf8.count > AccessPolicy.mostBytes:
            return .refused("the access rules may take at most \(AccessPolicy.mostBytes) bytes")
        case .keys:
            // A member can catch up by one secret only. A proxy that is away then needs the secret's file.
            let behind = (document.security?.behind ?? []).filter {
                isReachable($0) || document.member($0)?.isProxy != true
            }
            guard !behind.isEmpty else { return nil }
            return .tryAgain("the previous key rotation has not yet reached " + laggards(behind))
        case .replicationPassword
        where document.security?.formerReplicationPasswords.count == Node.formerPasswordLimit:
            let names = laggards(membersWithoutPassword(document))
            return .tryAgain(
                "the last \(Node.formerPasswordLimit) changes of the replication password have "
                    + "not yet reached \(names)")
        case .access, .operatorPassword, .replicationPassword: return nil
        }
    }

    private func laggards(_ members: [MemberID]) -> String {
        SecurityStatus.laggards(members.map(\.name), away: members.filter { !isReachable($0) }.map(\.name))
    }

    /// Refuses while a member may run an agent that would ignore the change. A member that this leader has
    /// not heard counts as such an agent only in a cluster that has never used any of this.
    func olderAgentRefusal(_ document: ClusterDocument) -> CommandAnswer? {
        for member in document.servers.map(\.id) where member != me {
            guard let report = report(of: member)?.report else {
                if document.security != nil || document.backup != nil { continue }
                return .tryAgain(
                    "this change can't be made now: \(member) can't be reached, so it is unknown "
                        + "whether its matriarchd is new enough for the change. Bring the member back, "
                        + "or remove it if it is gone for good "
                        + "(`matriarch member remove \(member)`)")
            }
            guard report.securityRevision == nil else { continue }
            return .refused(
                "\(member) runs matriarchd \(report.agentVersion), which is too old for this "
                    + "change: first upgrade all members to \(settings.agentVersion)")
        }
        return nil
    }

    private func changed(_ document: ClusterDocument, by change: SecurityChange) -> ClusterDocument {
        var next = document
        let key = settings.freshKey
        switch change {
        case .access(let policy): next.begin(access: policy, freshKey: key)
        case .operatorPassword(let password):
            // The same password is set again too, since somebody may have changed it in Postgres.
            next.credentials.operatorPassword = password
            next.secure(freshKey: key) { $0.operatorPasswordRevision += 1 }
        case .replicationPassword(let password):
            let former = document.credentials.replicationPassword
            guard password != former else { break }
            next.credentials.replicationPassword = password
            next.secure(freshKey: key) { $0.formerReplicationPasswords.insert(former, at: 0) }
        case .keys(let new, let secret):
            guard new != document.security?.keys.current else { break }
            next.secure(freshKey: key) { $0.rotate(to: new, secret, members: document.members.map(\.id)) }
        }
        return next
    }
}

extension Security {
    fileprivate mutating func rotate(to key: String, _ new: RotatedSecret?, members: [MemberID]) {
        keys.former = Array(([keys.current] + keys.former).prefix(ClusterKeys.formerLimit))
        (keys.current, keys.isFormerValid) = (key, true)
        (behind, rotatedAt) = (members, revision + 1)
        guard var new else { return }
        new.retired = Array((new.retired + (secret?.retired ?? [])).prefix(RotatedSecret.retiredLimit))
        secret = new
    }
}

extension SecurityStatus {
    /// Names the members that a rotation has not reached, and what to do. Only one that is away may be gone.
    public static func laggards(_ names: [String], away: [String]) -> String {
        var remedies: [String] = []
        if let first = names.first(where: away.contains) {
            remedies.append(
                "bring the missing members back, or remove those that are gone for good "
                    + "(`matriarch member remove \(first)`)")
        }
        if let first = names.first(where: { !away.contains($0) }) {
            remedies.append(
                "\(first) is reachable, and `matriarch explain \(first)` shows what it is waiting for")
        }
        return names.joined(separator: ", ") + ": " + remedies.joined(separator: "; ")
    }
}

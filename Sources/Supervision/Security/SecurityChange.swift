import Consensus

/// A change that an operator requests to the access rules, a password, or the cluster's keys. Each request
/// can safely be sent twice.
public enum SecurityChange: Hashable, Codable, Sendable {
    /// Replaces the access rules. A nil policy restores the default rules.
    case access(AccessPolicy?)
    case operatorPassword(String)
    case replicationPassword(String)
    /// Rotates the cluster's master key, and also the cluster secret if the cluster has one. In `secret`, the
    /// list `retired` identifies only the secret that is being replaced (`former`).
    case keys(key: String, secret: RotatedSecret?)

    /// The description of the change for the event history. It contains no password, key or rule, because
    /// everybody can read events.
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
    /// The maximum number of previous replication passwords that the cluster keeps for standbys to try.
    private static let formerPasswordLimit = 4

    /// Handles an operator's security change on the leader, and proposes the change through Raft unless it is
    /// refused (protocol: Security). The primary need not be accepting clients, because a wrong rule or
    /// password may be the very reason why it is not.
    mutating func handleSecurityCommand(_ change: SecurityChange, _ document: ClusterDocument)
        -> CommandAnswer
    {
        if switchover.isRunning { return .tryAgain(CommandAnswer.notNow("a switchover is under way")) }
        if !raft.canPropose {
            return .tryAgain(
                CommandAnswer.notNow("another change of the cluster's configuration is still in progress"))
        }
        let next = changed(document, by: change)
        if next == document { return CommandAnswer(verdict: .accepted, lines: ["nothing had to be changed"]) }
        if change != .access(nil), let answer = refusal(to: change, document) { return answer }
        record(.security, .notice, "\(change.summary) at an operator's request")
        stepRaft(.propose(next))
        return CommandAnswer(verdict: .accepted, lines: [change.summary])
    }

    private func refusal(to change: SecurityChange, _ document: ClusterDocument) -> CommandAnswer? {
        switch change {
        case .access(let policy?)
        where policy.rules.utf8.count + policy.ident.utf8.count > AccessPolicy.mostBytes:
            return .refused("the access rules may take at most \(AccessPolicy.mostBytes) bytes")
        case .keys:
            // A member can catch up only if it has missed at most one rotation, so a new rotation waits for
            // the members that lack the previous one. It does not wait for an unreachable proxy-only member,
            // which will then need a copy of the new secret file.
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

    private func changed(_ document: ClusterDocument, by change: SecurityChange) -> ClusterDocument {
        var next = document
        let key = settings.freshKey
        switch change {
        case .access(let policy): next.begin(access: policy, freshKey: key)
        case .operatorPassword(let password):
            // The revision is incremented even if the password is unchanged. The primary then sets the
            // password again, in case somebody has changed it directly in Postgres.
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

extension SecurityConfiguration {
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
    /// Returns a message that lists the members that a key or password rotation has not reached (`names`),
    /// and says what the operator can do. The message suggests removal only for the unreachable members
    /// (`away`).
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

internal import Platform
public import Supervision

extension StatusReport {
    private static let farBehind: UInt64 = 64 << 20

    /// The problems of the cluster that need an operator, as one node sees them.
    public var findings: [Finding] {
        let found = clusterFindings + members.flatMap(findings) + members.compactMap(sourceFinding)
        let well = Finding(
            .ok, "cluster", "all members are healthy, and \(sourceSummary ?? "the primary accepts writes")")
        return (found.isEmpty ? [well] : found) + backupFindings
    }

    private var clusterFindings: [Finding] {
        var found: [Finding] = []
        if members.isEmpty {
            found.append(
                Finding(
                    .alarm, "cluster",
                    "this node has no cluster yet, so clients can't write" + (reason.map { ": \($0)" } ?? ""),
                    remedy: "start the other nodes, and fix the connection problems that are reported here"))
        } else if let sourceSummary {
            if !followsSource {
                found.append(Finding(.alarm, "source", sourceSummary, remedy: "matriarch explain"))
            }
        } else if !writable {
            found.append(Finding(.alarm, "cluster", "clients can't write", remedy: "matriarch explain"))
        }
        if paused {
            found.append(
                Finding(
                    .warning, "cluster", "the cluster is paused: no automatic failover",
                    remedy: "matriarch resume"))
        }
        let voters = members.count(where: \.voter)
        if !members.isEmpty, voters < 3 {
            found.append(
                Finding(
                    .warning, "cluster",
                    "no automatic failover with \(voters) voter\(voters == 1 ? "" : "s"): "
                        + "losing one stops writes",
                    remedy: "add members until three vote; one may be a witness (node_kind = 'witness')"))
        }
        for (region, members) in wantedRegions {
            found.append(
                Finding(
                    .note, "settings",
                    "primary_region = '\(region)' on \(members.joined(separator: ", ")) has no effect: the "
                        + "cluster has \(primaryRegion ?? "none")",
                    remedy: "matriarch region move \(region), or set '\(primaryRegion ?? "")' there")
            )
        }
        found += difference("PostgreSQL", members.map(\.version), "upgrade the older ones")
        found += difference("matriarchd", members.map(\.agentVersion), "upgrade the older ones, one by one")
        return found
    }

    private func difference(_ what: String, _ versions: [String?], _ remedy: String) -> [Finding] {
        let known = Set(versions.compactMap(\.self)).sorted()
        guard known.count > 1 else { return [] }
        return [
            Finding(.note, "versions", "\(what) differs: \(known.joined(separator: ", "))", remedy: remedy)
        ]
    }

    /// A tag `replicatefrom` that can't be followed.
    private func sourceFinding(_ member: Line) -> Finding? {
        guard let name = member.taggedSource else { return nil }
        let problem: String
        switch members.first(where: { $0.name == name }) {
        case nil: problem = "\(name) is not a member"
        case _ where name == member.name: problem = "it names the member itself"
        case let source? where source.role.isWithoutData: problem = "\(name) is a \(source.role.rawValue)"
        case let source? where source.taggedSource != nil:
            problem = "\(name) has such a tag too, and chains are not followed"
        default: return nil
        }
        return Finding(
            .warning, "tags", "replicatefrom=\(name): \(problem)",
            remedy: "change tags in matriarch.conf on \(member.name), and reload matriarchd there",
            node: member.name)
    }

    /// Whether most of the member's lag is WAL that it has not received.
    private func lacksWAL(_ member: Line, lag: UInt64) -> Bool {
        guard let theirs = member.lsn, let newest = members.first(where: { $0.name == primary })?.lsn else {
            return true
        }
        return theirs.behind(newest) > lag / 2
    }

    private func findings(_ member: Line) -> [Finding] {
        func finding(_ severity: Finding.Severity, _ subject: String, _ text: String, _ remedy: String)
            -> Finding
        {
            Finding(severity, subject, text, remedy: remedy, node: member.name)
        }
        guard member.reachable else {
            return [
                finding(
                    .alarm, "member", member.reason ?? "the member is not reachable",
                    "on \(member.name): systemctl status matriarchd; if it is gone for good: "
                        + "matriarch member remove \(member.name)")
            ]
        }
        var found = member.failedChecks.map {
            Finding.notReady($0.reason, remedy: $0.remedy, node: member.name)
        }
        let isKeptBehind = member.reasonCode == .keptBehind
        let failing = member.checks.failing
        if let reason = member.reason {
            // A member that passes all checks does its work, but could not take over, or not for long.
            let text = failing.isEmpty ? reason : "state \(member.state.rawValue): \(reason)"
            let severity = isKeptBehind && failing.isEmpty ? Finding.Severity.note : .warning
            found.append(finding(severity, "member", text, "matriarch explain \(member.name)"))
        } else if !failing.isEmpty {
            let text = "state \(member.state.rawValue), failing checks: \(failing.joined(separator: ", "))"
            found.append(finding(.warning, "member", text, "matriarch checks \(member.name)"))
        }
        if !isKeptBehind, let lag = member.lagBytes, lag > StatusReport.farBehind {
            let remedy =
                lacksWAL(member, lag: lag)
                ? "check the standby's disk, and its network to the primary"
                : "it has received the WAL and is slow to replay it: matriarch explain \(member.name)"
            found.append(finding(.warning, "lag", "replication lag is \(lag.byteSize)", remedy))
        }
        if member.pendingRestart {
            found.append(
                finding(
                    .warning, "settings",
                    "restart pending for \(member.pendingSettings.joined(separator: ", "))",
                    "matriarch restart \(member.name)"))
        }
        if !member.unprotectedSlots.isEmpty {
            found.append(
                finding(
                    .warning, "slots",
                    "a failover to this standby would lose the logical slots "
                        + member.unprotectedSlots.joined(separator: ", "),
                    "matriarch explain \(member.name)"))
        }
        return found
    }
}

extension StatusReport.Line {
    /// The name in the member's tag `replicatefrom=NODE`.
    public var taggedSource: String? {
        let prefix = "replicatefrom="
        return tags.first { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }
    }
}

extension Explanation {
    /// What the loss of each zone would do.
    public var zoneFindings: [Finding] {
        (zoneLosses ?? []).map { loss in
            let text = "if zone \(loss.zone) is lost, \(loss.text)"
            guard loss.outcome == .writesStop else { return Finding(.note, "zones", text) }
            let remedy = "have voters in three zones, and members that may lead in two"
            return Finding(.warning, "zones", text, remedy: remedy)
        }
    }
}

extension Finding {
    public static func notReady(_ reason: String, remedy: String?, node: String) -> Finding {
        Finding(.alarm, "readiness", "not ready: \(reason)", remedy: remedy, node: node)
    }
}

public import Supervision

/// Converts the cluster's status into the findings that `matriarch doctor` prints.
extension StatusReport {
    /// One finding for each problem in the status, or a finding that the cluster is healthy if there are no
    /// problems. The state of the backups follows, unless a problem already covers backups.
    public var findings: [DiagnosticFinding] {
        let found = problemList.map(DiagnosticFinding.init)
        let well = DiagnosticFinding(
            .ok, "cluster", "all members are healthy, and \(sourceSummary ?? "the primary accepts writes")")
        return (found.isEmpty ? [well] : found)
            + (found.contains { $0.subject == "backup" } ? [] : backupFindings)
    }

    /// Returns the status's findings, combined with the results of the checks that the members have just run
    /// for `matriarch doctor` (`examined` and `checks`). Results that duplicate a problem in the status are
    /// left out.
    public func findings(beside examined: [DiagnosticFinding], checks: [MemberCheck]) -> [DiagnosticFinding] {
        var status = self
        let listed = problemList.unfolded
        let fresh = members.flatMap { Problem.of(checks.faults(of: $0.name), on: $0.name) }
        status.problems = problemList + fresh.filter { new in !listed.contains { $0.key == new.key } }
        let known = listed.map(DiagnosticFinding.init).filter {
            ["clock", "disk", "certificate"].contains($0.subject)
        }
        let absent = members.filter { !$0.reachable }.map(\.name)
        let slots = listed.filter { $0.isOf(.slotLost) || $0.isOf(.slotAtRisk) }.compactMap(\.part)
        return status.findings
            + examined.filter { finding in
                !absent.contains(finding.node)
                    && !slots.contains { finding.text.hasPrefix("replication slot \($0) ") }
                    && !known.contains { $0.node == finding.node && $0.subject == finding.subject }
            }
    }
}

extension ClusterExplanation {
    /// One finding for each zone, which says what would happen if all members in that zone were lost.
    public var zoneFindings: [DiagnosticFinding] {
        (zoneLosses ?? []).map { loss in
            let text = "if zone \(loss.zone) is lost, \(loss.text)"
            guard loss.outcome == .writesStop else { return DiagnosticFinding(.note, "zones", text) }
            let remedy =
                "spread the voters over three zones. In at least two of those zones, a voter must be able to "
                + "become primary (a witness cannot)"
            return DiagnosticFinding(.warning, "zones", text, remedy: remedy)
        }
    }
}

extension DiagnosticFinding {
    fileprivate init(_ problem: Problem) {
        let subject = problem.definition?.topic ?? "member"
        let node = problem.member ?? ""
        let text = String(problem.text.trimmingPrefix("\(node): "))
        self.init(problem.severity, subject, text, remedy: problem.remedy, node: node)
    }
}

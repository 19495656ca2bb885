import Consensus

/// Derives the problems of individual members from the cluster's status report.
extension StatusReport {
    /// How long a member must be unreachable before the alarm `member-lost` is raised. This delay comes on
    /// top of the one lease duration of silence after which a member counts as unreachable. Restarting an
    /// agent takes less time, and so raises no alarm.
    private static let lossDelay = Duration.seconds(15)
    /// The replication lag, in bytes, above which a standby gets a warning.
    private static let farBehind: UInt64 = 64 << 20

    func problems(of member: MemberStatus) -> [Problem] {
        guard member.reachable else { return [absence(of: member)] }
        return member.found + Problem.of(member.notReady, on: member.name) + condition(of: member)
            + [lag(of: member), unfollowedTag(of: member)].compactMap { $0 }
    }

    /// Returns the problem that describes an unreachable member, which was either lost or shut down on
    /// purpose.
    func absence(of member: MemberStatus) -> Problem {
        let name = member.name
        var problem = Problem.alarm(
            .memberLost, of: name, "\(name) is unreachable: its machine, its agent or its network is down",
            remedy: "run `systemctl status matriarchd` on \(name), and check that the other members can "
                + "reach its peer_port. If \(name) is gone for good: matriarch member remove \(name)",
            after: Self.lossDelay)
        if member.plannedWork == .stop {
            problem = .alarm(
                .memberStopped, of: name, "\(name) was shut down, and has not come back",
                remedy: "on \(name): systemctl start matriarchd; if it is gone for good: "
                    + "matriarch member remove \(name)")
        }
        // The absence of a proxy member is only a warning, because no other member depends on a proxy member.
        // A planned shutdown is only a warning too.
        if member.role == .proxy || member.plannedWork == .stop { problem.severity = .warning }
        if member.plannedWork == .stop, let failure = member.startFailure {
            problem = .alarm(
                .memberStopped, of: name,
                "\(name) was shut down, and its agent can't start again: \(failure)",
                remedy: "on \(name): run `matriarchd --check-config`, fix the errors that it lists, and run "
                    + "`systemctl start matriarchd`")
            problem.stage = "cannot-start"
        }
        problem.ageMilliseconds = member.ageMilliseconds ?? 0
        return problem
    }

    private func condition(of member: MemberStatus) -> [Problem] {
        let name = member.name
        var found: [Problem] = []
        func warn(_ kind: ProblemKind, part: String? = nil, _ cause: String, _ command: String) {
            let severity: DiagnosticFinding.Severity = kind == .keptBehind ? .note : .warning
            let remedy = "matriarch \(command) \(name)"
            found.append(Problem(severity, kind, of: name, part: part, "\(name)\(cause)", remedy: remedy))
        }
        if member.reason != nil || member.state != .started {
            let state = member.state == .started ? "" : " is in state \(member.state.rawValue)"
            let kind: ProblemKind = member.reasonCode == .keptBehind ? .keptBehind : .memberState
            warn(kind, state + (member.reason.map { ": \($0)" } ?? ""), "explain")
        }
        for check in member.checks.failing {
            let lines = member.failingLines[check].map { ": \($0)" } ?? ""
            warn(.checkFails, part: check, ": check \(check) fails\(lines)", "checks")
            if check == Supervision.HealthChecks.Name.vm.rawValue, !lines.isEmpty {
                found[found.count - 1].remedy =
                    lines.contains("checkDisk")
                    ? "free space on the disk of \(name), or enlarge it"
                    : "reduce the load on \(name), or enlarge the machine"
            }
        }
        if member.pendingRestart {
            let names = member.pendingSettings.joined(separator: ", ")
            warn(.restartPending, ": restart pending for \(names)", "restart")
            if name == primary { found[found.count - 1].remedy += " (this interrupts the clients)" }
        }
        if !member.unprotectedSlots.isEmpty {
            let names = member.unprotectedSlots.joined(separator: ", ")
            let cause = " has no copy of the logical slots \(names) yet: a failover to it would lose them"
            warn(.slotsUnprotected, cause, "explain")
        }
        return found
    }

    private func lag(of member: MemberStatus) -> Problem? {
        guard member.reasonCode != .keptBehind, let lag = member.lagBytes, lag > Self.farBehind else {
            return nil
        }
        let unreceived = members.first { $0.name == primary }?.lsn.flatMap { member.lsn?.behind($0) } ?? lag
        return Problem(
            .warning, .lag, of: member.name, "\(member.name): replication lag is \(lag.byteSize)",
            remedy: unreceived > lag / 2
                ? "check the standby's disk, and its network to the primary"
                : "the standby has received the WAL but is slow to replay it: matriarch explain "
                    + "\(member.name)"
        )
    }

    private func unfollowedTag(of member: MemberStatus) -> Problem? {
        guard let name = member.taggedSource else { return nil }
        let why: String
        switch members.first(where: { $0.name == name }) {
        case nil: why = "\(name) is not a member"
        case _ where name == member.name: why = "a member can't replicate from itself"
        case let source? where source.role.isWithoutData: why = "\(name) is a \(source.role.rawValue)"
        case let source? where source.taggedSource != nil:
            why = "\(name) has a replicatefrom tag too, and chains of tags are not supported"
        default: return nil
        }
        return Problem(
            .warning, .tagUnfollowed, of: member.name,
            "\(member.name): ignoring the tag replicatefrom=\(name): \(why)",
            remedy: "correct the tags setting in matriarch.conf on \(member.name), and reload matriarchd on "
                + "that node")
    }
}

extension Problem {
    /// Returns one `not-ready` problem for each readiness check that fails on `member`. Checks whose failure
    /// is already reported as a problem of another kind are skipped.
    public static func of(_ all: [ReadinessFault], on member: String) -> [Problem] {
        of(
            each: all.filter {
                ![.agent, .role, .pending, .postgres, .state, .stability].contains(where: $0.isOf)
            },
            on: member)
    }

    static func of(each faults: [ReadinessFault], on member: String) -> [Problem] {
        var found: [Problem] = []
        for fault in faults where !found.contains(where: { $0.part == fault.check }) {
            let reasons = faults.filter { $0.check == fault.check }.map(\.reason).joined(separator: "; ")
            var problem = Problem.alarm(
                .notReady, of: member, part: fault.check, "\(member) is not ready: \(reasons)",
                remedy: fault.remedy, after: .seconds(fault.isOfSharedService ? 10 : 5))
            // The alarm for damaged pages is raised immediately, and again whenever its text changes. The
            // name of a damaged relation may be found long after the damage, and more damaged relations may
            // follow.
            if fault.isOf(.checksums) { (problem.stage, problem.delay) = (reasons, .zero) }
            found.append(problem)
        }
        return found
    }
}

extension StatusReport.MemberStatus {
    /// The node name in this member's `replicatefrom=NODE` tag, or nil if the member has no such tag.
    public var taggedSource: String? {
        let prefix = "replicatefrom="
        return tags.first { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }
    }
}

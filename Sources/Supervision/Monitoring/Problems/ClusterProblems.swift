import Consensus

/// Derives the cluster-wide problems from the cluster's status report, and combines them with the problems of
/// the members.
extension StatusReport {
    /// How long writes must be unavailable before an alarm is raised. A failover, or a start of all machines,
    /// takes less time.
    static let outageDelay = Duration.seconds(30)
    /// How long writes may be unavailable during planned work before an alarm is raised. The delay is long
    /// because a planned shutdown of Postgres may have a lot of data to flush.
    private static let plannedOutageDelay = Duration.seconds(300)
    private static let sourceDelay = Duration.seconds(15)

    /// The list of problems that every command and status page displays. If `problems` is not filled in, the
    /// list is derived from the rest of the status report.
    public var problemList: [Problem] { problems ?? survey.folded() }

    /// Returns the problems of one member, including those that are listed as consequences of a problem of
    /// another member or of the cluster.
    public func problems(about member: String) -> [Problem] {
        problemList.flatMap { $0.member == member ? [$0] : $0.consequences.filter { $0.member == member } }
    }

    /// All problems that can be derived from this status report alone, not yet grouped by cause.
    var survey: [Problem] {
        outageProblems.filter { !($0.isOf(.noWrites) && primaryTellsOutage) }
            + members.flatMap(problems(of:)) + backupProblems + setupProblems
    }

    /// Whether the primary has a problem of its own that already says that clients can't write, and why. The
    /// generic `no-writes` problem is then left out.
    private var primaryTellsOutage: Bool {
        members.contains { line in
            line.name == primary && (line.barsClients || line.found.contains { $0.isOf(.writesStuck) })
        }
    }

    /// Whether the cluster is working: it accepts writes or, if it is a standby cluster, it replicates from
    /// its source cluster.
    public var isInService: Bool { writable || followsSource }

    var outageProblems: [Problem] {
        [isInService ? nil : outage, readOnly.map(readOnlyProblem)].compactMap { $0 }
    }

    private func readOnlyProblem(_ disk: FullDisk) -> Problem {
        let cause = "applications' writes are refused (disk_read_only_at): \(disk)"
        let found = members.first { $0.name == disk.member.name }?.found ?? []
        if found.contains(where: { $0.isOf(.diskFilling) && $0.stage == DiskSurvey.logStage }) {
            return .alarm(
                .diskReadOnly, cause + ", mostly because of log files",
                remedy: DiskSurvey.logRemedy + ". If a standby's disk has room, `matriarch switchover` "
                    + "brings writes back at once")
        }
        return .alarm(
            .diskReadOnly, cause,
            remedy:
                "enlarge the disks, or free space. New sessions of the operator role (`matriarch "
                + "connect`) can still write, so you can drop unneeded tables; DELETE frees no space. "
                + "If WAL fills the disks, repair WAL archiving or the consumer of the lagging "
                + "replication slot")
    }

    private var outage: Problem? {
        if members.isEmpty {
            return .alarm(
                .noWrites,
                "this node is not in a cluster yet, so clients can't write"
                    + (reason.map { ": \($0)" } ?? ""),
                remedy: "start the other nodes, and fix any connection errors that `matriarch doctor` shows",
                after: nil)
        }
        let why = blockages?.first.map { ": \($0.reason)" } ?? ""
        let remedy = blockages?.first?.remedy ?? "matriarch explain"
        let voters = members.filter(\.voter)
        if leader == nil, voters.count(where: \.reachable) * 2 <= voters.count {
            var problem = Problem.alarm(
                .noQuorum, of: node, "the quorum is lost\(why)", remedy: remedy, after: Self.outageDelay)
            // The majority was lost when the last of the missing voters fell silent.
            problem.ageMilliseconds =
                voters.filter { !$0.reachable }.map { $0.ageMilliseconds ?? 0 }.min() ?? 0
            return problem
        }
        if let sourceSummary {
            let problem = Problem.alarm(
                .sourceFails, sourceSummary,
                remedy: "fix the reported problem. Promote this cluster only if the source cluster is lost",
                after: Self.sourceDelay)
            return source?.failure == nil && leader != nil ? problem.routine(for: nil) : problem
        }
        let problem = Problem.alarm(
            .noWrites, "clients can't write\(why)", remedy: remedy, after: Self.outageDelay)
        guard let head = members.first(where: { $0.name == leader }) else { return problem }
        if upgrade?.phase.holdsClients == true { return problem.routine(for: nil) }
        let isPlanned =
            switchoverTo != nil || systemIdentifier == nil || [.restart, .stop].contains(head.plannedWork)
        return isPlanned ? problem.routine(for: Self.plannedOutageDelay) : problem
    }

    /// The problems with WAL archiving and backups. A standby cluster reports none, because the cluster that
    /// accepts writes takes the backups.
    private var backupProblems: [Problem] {
        guard source == nil else { return [] }
        let archiving = archive?.failure.map {
            Problem.alarm(
                .archiveFails, "WAL is not archived: \($0)",
                remedy: "repair WAL archiving before pg_wal fills the primary's disk")
        }
        return [archiving].compactMap { $0 } + repositories.flatMap(Self.problems)
    }

    private static func problems(_ prefix: String, _ backup: BackupStatus) -> [Problem] {
        let (record, test, create) = (backup.record, backup.verification, "matriarch backup create")
        let all: [(ProblemKind, cause: String?, remedy: String)] = [
            (
                .archiveGap, record?.gap,
                "run `\(create)`, unless `matriarch backup list` shows a running backup"
            ),
            (.backupDamaged, record?.damage, "fix what `matriarch checks` reports, then: \(create)"),
            (.backupFails, record?.failure, "fix the reported error, then: \(create)"),
            (.backupOld, record?.overdue, create),
            (
                .verifyFails, test?.failure.map { "the restore test on \(test?.member ?? "") failed: \($0)" },
                "\(create) --type full, then: matriarch backup verify"
            ),
        ]
        return all.compactMap { kind, cause, remedy in
            cause.map { .alarm(kind, part: backup.repository, prefix + $0, remedy: remedy) }
        }
    }

    /// The warnings and notes about how the operator has set up the cluster, including unfinished work: a
    /// pause, too few voters, conflicting regions and mixed versions.
    private var setupProblems: [Problem] {
        var found: [Problem] = []
        if paused {
            let cause = "the cluster is paused: no automatic failover"
            found.append(Problem(.warning, .paused, cause, remedy: "matriarch resume"))
        }
        let voters = members.count(where: \.voter)
        if !members.isEmpty, voters < 3 {
            found.append(
                Problem(
                    .warning, .fewVoters,
                    "the cluster has no automatic failover, because it has only \(voters) "
                        + "voter\(voters == 1 ? "" : "s")",
                    remedy:
                        "add members until there are three voters; one may be a witness "
                        + "(node_kind = 'witness')"
                ))
        }
        found += wantedRegions.map { region, members in
            Problem(
                .note, .regionDiffers, part: region,
                "primary_region = '\(region)' on \(members.joined(separator: ", ")) has no effect: the "
                    + "cluster's primary region is \(primaryRegion ?? "none")",
                remedy:
                    "to keep the current primary region, set primary_region = "
                    + "'\(primaryRegion ?? "")' on those members. To move the primary to "
                    + "\(region) instead, run `matriarch region move \(region)`"
            )
        }
        return found + Self.difference("PostgreSQL", members.compactMap { $0.version })
            + Self.difference("matriarchd", members.compactMap { $0.agentVersion })
    }

    private static func difference(_ program: String, _ versions: [String]) -> [Problem] {
        guard versions.contains(where: { $0 != versions[0] }) else { return [] }
        let cause =
            "the members run different versions of \(program): "
            + "\(Set(versions).sorted().joined(separator: ", "))"
        return [
            Problem(
                .note, .versionsDiffer, part: program, cause,
                remedy: "upgrade the members that run an older version")
        ]
    }
}

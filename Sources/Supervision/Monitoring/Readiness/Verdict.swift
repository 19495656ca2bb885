import Consensus

/// Decides which readiness checks this member runs, and combines their results into the list of faults that
/// make the member not ready. The checks test whether the member could work as a primary and as a standby
/// (protocol: Readiness).
extension Node {
    /// The parameters for the next run of the readiness checks. It is nil while the checks must not run: when
    /// Postgres is not running in its assigned role, or is being changed. This also keeps the checks from
    /// competing with a failover for the machine's resources.
    public var readinessPlan: ReadinessPlan? {
        guard let document, let mine = myRecord, fence.isPostgresAlive, foreignSystem == nil, !isStopping,
            isOpen || postgres.state == .standby && !isHeldFrozen && (!isLeader || view.followsSource),
            jobs.foreground == nil,
            jobs.background?.order.kind != .configure, document.switchover == nil,
            !document.isUpgradeUndecided, !isOpeningUnderWay
        else { return nil }
        // The checks wait until the primary has applied its current configuration, because a command that
        // changes a setting returns before the setting is applied.
        if isOpen, managedConfiguration(asPrimary: true) != postgres.applied,
            jobs.failure(of: .configure) == nil
        {
            return nil
        }
        func upstream(_ source: Member) -> Upstream {
            document.upstream(for: mine, named: mine.joiningApplicationName, from: source, on: 0)
        }
        let sources = document.members.filter(isTriedAsSource)
        return ReadinessPlan(
            own: upstream(mine), sources: sources.map(upstream),
            access: document.security?.access, triesProxy: triesProxy, changedAt: readiness.changedAt,
            isDataValid: store.data.state == .valid,
            suspectFiles: peers.reports.flatMap { $0.member == me ? [] : $0.report.damagedFiles ?? [] },
            duties: document.carriesSlots(mine) || isOpen ? duties(document) : nil,
            idleStandbys: isOpen
                ? sources.map(\.id).filter { peers.report(of: $0)?.report.streaming == false } : []
        )
    }

    /// Returns whether this member should test a replication connection to `member`. That is the case if
    /// `member` is or may become the primary, and nothing is known that would make it refuse the connection.
    private func isTriedAsSource(_ member: Member) -> Bool {
        guard member.id != me, let document, isReachable(member.id),
            document.carriesSlots(member) || member.id == document.primary?.member,
            let theirs = peers.report(of: member.id)?.report
        else { return false }
        // A standby reports the state `fenced` while a failover has stopped its replication. Such a standby
        // is still included, because failed connections to it must keep counting until the failover has
        // chosen the new primary.
        return [.started, .fenced].contains(theirs.state) && theirs.dataState == .valid
            && theirs.role != .none && theirs.securityRevision ?? 0 == document.security?.revision ?? 0
            && !failsLogins(member.id)
    }

    private var triesProxy: Bool {
        guard let primary = openPrimary else { return false }
        return !failsLogins(primary)
    }

    /// Returns whether `member` has a fault or a shortage that makes logins fail. Such a member already
    /// reports that, so failed connections to it are not counted against the members that attempt them.
    private func failsLogins(_ member: MemberID) -> Bool {
        let faults = member == me ? readiness.found : peers.report(of: member)?.report.notReady
        return faults?.contains { $0.isOf(.login) || $0.isOf(.tls) || $0.barsClients == true } == true
            || isTooShortForLogins(member)
    }

    /// The replication connections that failed in the latest run of the checks. Failures are left out if
    /// their target is not expected to accept a connection now.
    var failedSources: [FailedReplicationSource] {
        readiness.report?.failedSources.filter { failed in
            document?.member(failed.member).map(isTriedAsSource) ?? false
        } ?? []
    }

    /// Updates the list of faults that make this member not ready. This is called once for each event that
    /// the node handles, before the decision rules are evaluated.
    mutating func evaluateReadiness() {
        let standing = stabilityFault.map { settings.faults + [$0] } ?? settings.faults
        guard let found = readiness.found else { return readiness.judged(standing, at: now) }
        let own = found.filter { (!$0.isOf(.proxy) || triesProxy) && !isSharedServiceOutage($0) }
        readiness.judged(own + replicationFaults + knownFaults + standing, at: now)
    }

    /// The faults of this member that follow from failed replication connections. A failed connection
    /// normally counts against its target, because the target could not serve as the connecting member's
    /// primary. It counts against the connecting member instead if that member can't connect to any other
    /// member either.
    private var replicationFaults: [ReadinessFault] {
        var faults: [ReadinessFault] = []
        if readiness.report?.workingSources.isEmpty == true, let failed = failedSources.first {
            faults.append(Node.fault(failed, from: me))
        }
        guard fence.isPostgresAlive else { return faults }
        for heard in peers.reports {
            guard let failed = heard.report.failedSources?.first(where: { $0.member == me }),
                isReachable(heard.member), document?.member(heard.member) != nil,
                heard.report.reachesNoSource != true
            else { continue }
            return faults + [Node.fault(failed, from: heard.member)]
        }
        return faults
    }

    static func fault(_ failed: FailedReplicationSource, from member: MemberID) -> ReadinessFault {
        ReadinessFault(
            .replication,
            "\(member) can't open a replication connection to \(failed.member): \(failed.error)",
            remedy:
                "make sure that \(member) can connect to the port that postgres_port sets on "
                + "\(failed.member) (5433 by default); the server log on \(failed.member) may have details"
        )
    }

    /// The faults that were detected outside the readiness checks, such as a hang or an unwritable state
    /// file, and that would keep this member from taking over as the primary.
    private var knownFaults: [ReadinessFault] {
        var faults: [ReadinessFault] = []
        let refusal = postgres.state == .standby && !isKeptBehind ? postgresRefusal : nil
        if let why = hang ?? refusal {
            faults.append(ReadinessFault(.postgres, why, remedy: "`matriarch explain \(me)`"))
        }
        if let replayFault { faults.append(replayFault) }
        if let architectureFault { faults.append(architectureFault) }
        if let unwrittenReason = store.stateWriteFailureReason {
            let remedy = "make room in state_directory, or make it writable"
            faults.append(ReadinessFault(.state, unwrittenReason, remedy: remedy))
        }
        return faults
    }

    /// Adds this member's readiness results to the status report that it sends to the other members.
    func addReadinessToReport(_ report: inout MemberReport) {
        report.isProven = view.isWitness || readiness.isProven(at: now)
        if !readiness.verdict.isEmpty { report.notReady = readiness.verdict }
        report.properties = postgres.report?.properties
        if areCollationsUnchecked(on: me) { report.areCollationsUnchecked = true }
        report.sharedServices = readiness.report?.sharedServices
        if asksToRestart { report.asksToRestart = true }
        let damaged = (readiness.report?.damagedFiles ?? []) + rejoin.damagedFiles(at: now)
        if !damaged.isEmpty { report.damagedFiles = damaged }
        let failed = failedSources
        guard !failed.isEmpty else { return }
        report.failedSources = failed
        if readiness.report?.workingSources.isEmpty == true { report.reachesNoSource = true }
    }

    /// Returns how suitable `member` is to become the primary, according to its last status report. A member
    /// counts as ready until one of its checks has failed, even if the checks have not run yet.
    func grade(of member: MemberID) -> ReadinessState.ReadinessGrade {
        member == me
            ? readiness.grade : ReadinessState.ReadinessGrade(peers.report(of: member)?.report.notReady)
    }

    /// Returns the fault that describes the damaged pages in the data of `member`, or nil if that member has
    /// reported no damage.
    func damage(of member: MemberID) -> ReadinessFault? {
        (member == me ? readiness.verdict : peers.report(of: member)?.report.notReady)?.first {
            $0.isOf(.checksums)
        }
    }

    /// Returns the most serious readiness fault of `member`, or nil if no fault is known.
    func readinessFault(of member: MemberID) -> ReadinessFault? {
        let faults = member == me ? readiness.verdict : peers.report(of: member)?.report.notReady ?? []
        return faults.first { $0.barsClients == true } ?? misreading(of: member) ?? damage(of: member)
            ?? faults.first { $0.isOf(.stability) } ?? faults.first
    }

    /// The fault because of which the local Postgres refuses all new clients, or nil if clients can connect.
    var clientBlockingFault: ReadinessFault? { readiness.verdict.first { $0.barsClients == true } }

    /// Returns whether `member` could stream WAL from `primary`, according to the readiness checks of both
    /// members.
    func canStream(_ member: MemberID, from primary: MemberID) -> Bool {
        let failed = member == me ? failedSources : peers.report(of: member)?.report.failedSources ?? []
        let faults = primary == me ? readiness.verdict : peers.report(of: primary)?.report.notReady
        return !failed.contains { $0.member == primary }
            && faults?.contains { $0.isOf(.tls) && $0.barsClients == true } != true
    }

    func merit(of member: MemberID) -> CandidateRank {
        let limit: ReadinessState.ReadinessGrade = areCollationsUnchecked(on: member) ? .unchecked : .ready
        return CandidateRank(grade: min(grade(of: member), limit), replayRank: replayRank(of: member))
    }
}

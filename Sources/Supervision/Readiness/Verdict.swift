import Consensus

/// What a member tries, and the one verdict that it makes of the results (protocol: Readiness).
extension Node {
    /// Nil while the probe should rest: Postgres is not in its role, or is being changed. A failover does
    /// not share the machine with it.
    public var readinessPlan: ReadinessPlan? {
        guard let document, let mine = myRecord, isAlive, foreignSystem == nil, !isStopping,
            isOpen || postgres.state == .standby && !isHeldFrozen && (!isLeader || view.followsSource),
            jobs.foreground == nil,
            jobs.background?.order.kind != .configure, document.switchover == nil,
            !document.isUpgradeUndecided, !isOpeningUnderWay
        else { return nil }
        // A command that has changed a setting is over before the primary has applied it.
        if isOpen, managedConfiguration(asPrimary: true) != postgres.applied,
            jobs.failure(of: .configure) == nil
        {
            return nil
        }
        func upstream(_ source: Member) -> Upstream {
            document.upstream(for: mine, named: mine.joiningName, from: source, on: 0)
        }
        let sources = document.members.filter(isTriedAsSource)
        return ReadinessPlan(
            own: upstream(mine), sources: sources.map(upstream),
            access: document.security?.access, triesProxy: triesProxy, changedAt: readiness.changedAt,
            isDataValid: store.data.state == .valid,
            suspectFiles: peers.reports.flatMap { $0.member == me ? [] : $0.report.damagedFiles ?? [] },
            duties: document.carriesSlots(mine) || isOpen ? duties(document) : nil,
            idleStandbys: isOpen ? sources.map(\.id).filter { report(of: $0)?.report.streaming == false } : []
        )
    }

    /// Whether the member may become primary, and nothing is known that would make it refuse a standby.
    private func isTriedAsSource(_ member: Member) -> Bool {
        guard member.id != me, let document, isReachable(member.id),
            document.carriesSlots(member) || member.id == document.primary?.member,
            let theirs = report(of: member.id)?.report
        else { return false }
        // A frozen standby reports `fenced`. What was found of it must last until the failover has chosen.
        return [.started, .fenced].contains(theirs.state) && theirs.dataState == .valid
            && theirs.role != .none && theirs.securityRevision ?? 0 == document.security?.revision ?? 0
            && !Node.failsLogins(theirs.notReady)
    }

    private var triesProxy: Bool {
        guard let primary = openPrimary else { return false }
        return !Node.failsLogins(primary == me ? readiness.found : report(of: primary)?.report.notReady)
    }

    /// A member with such a fault knows it, and the others' failures to reach it are not theirs.
    private static func failsLogins(_ faults: [ReadinessFault]?) -> Bool {
        faults?.contains { $0.isOf(.login) || $0.isOf(.tls) || $0.barsClients == true } ?? false
    }

    /// The last round's failures, with those members only that should take a connection now.
    var failedSources: [FailedSource] {
        readiness.report?.failedSources.filter { failed in
            document?.member(failed.member).map(isTriedAsSource) ?? false
        } ?? []
    }

    /// Called once in each step, before the rules.
    mutating func judgeReadiness() {
        guard let found = readiness.found else { return readiness.judged(settings.faults, at: now) }
        let own = found.filter { (!$0.isOf(.proxy) || triesProxy) && !isEverybodys($0) }
        readiness.judged(own + replicationFaults + knownFaults + settings.faults, at: now)
    }

    /// A connection that fails counts against its target, which could not be that member's primary. It
    /// counts against the member that opens it if that reaches no other either.
    private var replicationFaults: [ReadinessFault] {
        var faults: [ReadinessFault] = []
        if readiness.report?.workingSources.isEmpty == true, let failed = failedSources.first {
            faults.append(Node.fault(failed, from: me))
        }
        guard isAlive else { return faults }
        for heard in peers.reports {
            guard let failed = heard.report.failedSources?.first(where: { $0.member == me }),
                isReachable(heard.member), document?.member(heard.member) != nil,
                heard.report.reachesNoSource != true
            else { continue }
            return faults + [Node.fault(failed, from: heard.member)]
        }
        return faults
    }

    static func fault(_ failed: FailedSource, from member: MemberID) -> ReadinessFault {
        ReadinessFault(
            .replication,
            "\(member) can't open a replication connection to \(failed.member): \(failed.error)",
            remedy:
                "make sure that \(member) can connect to the port that postgres_port sets on "
                + "\(failed.member) (5433 by default); the server log on \(failed.member) may have details"
        )
    }

    /// What other probes have found, and what would keep the member from taking over.
    private var knownFaults: [ReadinessFault] {
        var faults: [ReadinessFault] = []
        let refusal = postgres.state == .standby && !isKeptBehind ? postgresRefusal : nil
        if let why = hang ?? refusal {
            faults.append(ReadinessFault(.postgres, why, remedy: "`matriarch explain \(me)`"))
        }
        if let replayFault { faults.append(replayFault) }
        if let architectureFault { faults.append(architectureFault) }
        if let unwrittenReason {
            let remedy = "make room in state_directory, or make it writable"
            faults.append(ReadinessFault(.state, unwrittenReason, remedy: remedy))
        }
        return faults
    }

    func tellReadiness(_ report: inout MemberReport) {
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

    /// By the member's last report. A member counts as ready here until a proof has failed.
    func grade(of member: MemberID) -> Readiness.Grade {
        member == me ? readiness.grade : Readiness.Grade(report(of: member)?.report.notReady)
    }

    /// The damaged pages that the member knows of in its own data.
    func damage(of member: MemberID) -> ReadinessFault? {
        (member == me ? readiness.verdict : report(of: member)?.report.notReady)?.first {
            $0.isOf(.checksums)
        }
    }

    /// The member's worst fault.
    func readinessFault(of member: MemberID) -> ReadinessFault? {
        let faults = member == me ? readiness.verdict : report(of: member)?.report.notReady ?? []
        return faults.first { $0.barsClients == true } ?? misreading(of: member) ?? damage(of: member)
            ?? faults.first
    }

    /// Why no new client gets into the local Postgres; nil when clients do.
    var clientBar: ReadinessFault? { readiness.verdict.first { $0.barsClients == true } }

    /// Whether the member could stream from `primary`, as far as its proofs tell.
    func canStream(_ member: MemberID, from primary: MemberID) -> Bool {
        let failed = member == me ? failedSources : report(of: member)?.report.failedSources ?? []
        let faults = primary == me ? readiness.verdict : report(of: primary)?.report.notReady
        return !failed.contains { $0.member == primary }
            && faults?.contains { $0.isOf(.tls) && $0.barsClients == true } != true
    }
}

import Consensus

/// Finds the problems that only this member can detect. The other members learn of these problems from this
/// member's status report.
extension Node {
    /// How long a standby may be out of service, or its readiness checks overdue, before an alarm is raised.
    /// Starting Postgres takes less time, and so do the steps between a failover and a run of pg_rewind.
    private static let idlenessDelay = Duration.seconds(40)

    /// The problems that this member currently detects on itself. This property is evaluated for every event
    /// that the agent handles, so it avoids building strings while there is no problem.
    var localProblems: [Problem] {
        var found = alarms.outside.compactMap { now < $0.until ? $0.problem : nil }
        func add(_ kind: ProblemKind, _ cause: String?, _ remedy: @autoclosure () -> String) {
            if let cause { found.append(.alarm(kind, of: me.name, "\(me): \(cause)", remedy: remedy())) }
        }
        let log = "fix the reported error; for the server log, run `journalctl -u matriarch-guard` on \(me)"
        let room = DiagnosticFinding.fullDiskRemedy
        add(
            .dataUnusable, foreignSystem ?? postgres.report?.unusable,
            foreignSystem == nil
                ? unusableDataRemedy
                : "move that directory away, or point data_directory elsewhere")
        add(.walSpaceLow, health.report.flatMap { $0.isSpaceScarce ? scarcity($0) : nil }, room)
        if let fillingDisk { found.append(fillingDisk) }
        found += shortageProblems + restartProblems
        if let packetProblem { found.append(packetProblem) }
        add(
            .failoverLoop, loopAdvice,
            "find the cause in the server log (`journalctl -u matriarch-guard`) on \(me) and on the "
                + "former primaries")
        // The alarm `resource-exhausted` reports a hang that the log causes.
        let hung = storageHang ?? (logStall == nil ? hang : nil)
        add(
            .postgresHung, hung.map { isCurrentPrimary ? "\($0); \(hangOutcome)" : $0 },
            "check the disk on \(me) (dmesg, iostat), and look for processes in state D or T")
        let isStuck = jobs.failureCount(of: .configure) >= PostgresJobs.startAttempts
        add(.postgresFails, postgresFailure ?? failedPromotion ?? (isStuck ? openingObstacle : nil), log)
        add(
            .stateUnwritten, store.stateWriteFailureReason,
            "make room in state_directory, or make it writable")
        add(.misconfigured, fence.isPostgresAlive ? health.report?.advice : nil, log)
        add(.settingsRefused, postgres.settingsRefusal, "matriarch config show")
        add(
            .workStalled, stalledWork(),
            "check that no disk is full or hung (df, dmesg). If data is being copied, check that "
                + "the sending server or the backup repository is reachable")
        if let rule = [Rule.keepData, .stuckAgain].first(where: { $0.name == decision.rule }) {
            add(.cutOff, decision.reason, rule.remedy ?? "")
        } else {
            add(.cutOff, missedStream, "`matriarch checks \(me)` shows the error")
        }
        if let refusal = joining.refusal {
            add(
                .joinRefused, "\(refusal.by) refuses to admit this node: \(refusal.reason)",
                "fix the cause, or stop matriarchd on \(me)")
            found[found.count - 1].stage = refusal.reason
            if document?.wasRemoved(identity) == true { found[found.count - 1].severity = .warning }
        }
        if let splitBrain { found.append(splitBrain) }
        found += duplicateProblems + remainingWorkProblems
        if let differenceProblem { found.append(differenceProblem) }
        if let stalledChecks { found.append(stalledChecks) }
        if let stalledStop { found.append(stalledStop) }
        if let stuckWrites { found.append(stuckWrites) }
        if let slowDisk { found.append(slowDisk) }
        if let idleness, !found.contains(where: { $0.definition?.causes.contains(.memberDown) == true }) {
            found.append(idleness)
        }
        return found
    }

    private var unusableDataRemedy: String {
        let clone = ". Alternatively, clone the data again: `matriarch reinit \(me)`"
        let repair =
            "fix the reported problem. The agent leaves the data directory untouched, and continues "
            + "once the directory is usable"
        return reinitAdvice.isEmpty ? repair : repair + clone
    }

    private var stalledChecks: Problem? {
        guard readiness.report != nil, !readiness.isProven(at: now), readinessPlan != nil else { return nil }
        return Problem.alarm(
            .workStalled, of: me.name, part: MemberCheck.readiness,
            "\(me): its readiness checks have not finished",
            remedy: "check \(me) for a hung disk or mount (dmesg)"
        ).routine(for: Node.idlenessDelay)
    }

    private var stalledStop: Problem? {
        guard let since = requests.stoppingSince,
            now - max(since, ruleSince) > settings.drainTimeout + settings.stopTimeout, !isProgressing
        else { return nil }
        return Problem.alarm(
            .workStalled, of: me.name, part: PlannedWork.stop.rawValue,
            "the shutdown of \(me) is stuck: \(decision.reason ?? postgresCondition)",
            remedy: "check \(me) for a hung disk (dmesg), and for processes in state D"
        ).routine(for: Node.stoppingTime)
    }

    /// The problem that this member should be working as a standby but is not, for a reason that no more
    /// specific `ProblemKind` covers. It is nil if the member works, is making progress, or is idle on
    /// purpose.
    private var idleness: Problem? {
        guard fence.report == nil || !postgres.isStreaming && !isLeader, !view.isWitness, isInCluster,
            !isStopping,
            freshBeacon?.isWALSourceReady == true, !isProgressing, !isKeptBehind, !isWorkingOffDelay,
            !isReserve,
            view.upgrade?.phase.holdsClients != true
        else { return nil }
        let wantsClone = store.data.state == .cloning || isWALRemoved
        if wantsClone, !hasCloneTurn, jobs.failure(of: .clone) == nil { return nil }
        let why = decision.reason ?? jobs.failureText ?? postgresCondition
        return Problem.alarm(
            .memberDown, of: me.name, "\(me) is not working as a standby: \(why)",
            remedy: "matriarch explain \(me)"
        ).routine(for: Node.idlenessDelay)
    }
}

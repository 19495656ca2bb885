import Consensus

/// The decision rules for a Postgres that hangs, or that is stuck in a shutdown that the agent did not
/// request.
extension Rule {
    static let hungFence = Rule(
        name: "hung-fence",
        why: "A hung primary is killed, so that another member can take over.",
        applies: { $0.mustKillHungPrimary },
        action: { node in
            let successor = node.hangSuccessor?.name ?? "another member"
            return .kill("\(node.hang ?? "it hangs"); \(successor) takes over")
        })

    static let halfStopped = Rule(
        name: "half-stopped",
        why: "Someone else asked Postgres to stop, which may wait forever for clients. The agent "
            + "disconnects them and stops Postgres.",
        applies: { node in
            node.isHalfStopped && node.hang == nil && node.jobs.foreground == nil
                && !node.switchover.isRunning
                && !node.isStopping
        },
        action: { .order(.stop(bound: $0.settings.stopTimeout)) })
}

extension Node {
    /// The latest report of the health probes, or nil if there is none or it has expired.
    var freshHealth: HealthReport? {
        health.report.flatMap { now - $0.takenAt < HealthReport.validity ? $0 : nil }
    }

    /// The reason why the local Postgres is considered hung. It is nil if Postgres works, is merely slow, or
    /// is not running.
    var hang: String? {
        guard fence.isPostgresAlive, suspendedUntil == nil, !health.isHaltedByGuard else { return nil }
        if let hang = storageHang ?? logStall ?? damage { return hang }
        // Postgres is reported as unresponsive only after a poll has already waited for half of the default
        // `hang_timeout`. So this code waits only for the amount by which the configured timeout exceeds the
        // default.
        if postgres.state == .unresponsive,
            now - (health.unresponsiveSince ?? now) >= settings.hangTimeout - HealthReport.timeout
        {
            return "Postgres does not answer the agent's queries"
                + (postgres.report?.error.map { ": \($0)" } ?? "")
        }
        // Open sessions still answer at this point. If a shortage explains why new connections do not,
        // Postgres does not hang.
        guard let silence = freshHealth?.connectionSilence, silence >= settings.hangTimeout,
            !shortages.silencesLogins(at: now),
            now - max(fence.wokeAt ?? .distantPast, health.haltEndedAt) >= settings.hangTimeout
        else {
            return nil
        }
        return "connection attempts to Postgres have hung for \(seconds(silence))"
    }

    /// A message about the missing or corrupt files because of which the local Postgres refuses all new
    /// sessions. It is nil if no such damage was detected.
    var damage: String? {
        guard fence.isPostgresAlive, let error = freshHealth?.damage else { return nil }
        return "files of its data directory are missing or corrupt: \(error)"
    }

    /// A message saying that no write to the WAL disk has completed within `hang_timeout`, or nil if the disk
    /// works. Unlike `hang`, this is still reported after Postgres has exited.
    var storageHang: String? {
        guard let health = freshHealth, health.storageSilence >= settings.hangTimeout else { return nil }
        let error = health.storageError.map { " (\($0))" } ?? ""
        return "no write to its WAL disk has completed for \(seconds(health.storageSilence))"
            + error
    }

    /// The serious error that explains this member's other symptoms, as shown by `matriarch status`. It is
    /// nil if there is no such error.
    var seriousError: String? {
        let failure = store.stateWriteFailureReason ?? postgresFailure ?? hang ?? unkillable
        guard let loopAdvice else { return failure }
        return failure.map { "\($0); \(loopAdvice)" } ?? loopAdvice
    }

    /// A message about a less serious problem of this member: low disk space, a misconfiguration, or settings
    /// that Postgres rejected. It is nil if there is no such problem.
    var healthWarning: String? {
        if let diskWarning { return diskWarning }
        if let report = health.report, report.isSpaceScarce { return scarcity(report) }
        return freshHealth?.advice ?? postgres.settingsRefusal
    }

    /// Whether the health probes should run, which is the case while the local Postgres is running and
    /// belongs to this cluster.
    public var wantsHealthProbes: Bool { fence.isPostgresAlive && foreignSystem == nil }

    mutating func watchHealth() {
        let isUnasked =
            fence.isPostgresAlive && postgres.report?.isStopping == true
            && jobs.foreground?.order.kind != .stop
        health.observe(isStoppingUnasked: isUnasked, at: now)
        health.observe(isUnresponsive: postgres.state == .unresponsive, at: now)
    }

    /// Whether Postgres is stuck in a shutdown that the agent did not request. If such a shutdown lasts
    /// longer than `HealthReport.timeout`, Postgres is assumed to be waiting for clients to disconnect.
    fileprivate var isHalfStopped: Bool {
        health.unaskedStopSince.map { now - $0 >= HealthReport.timeout } ?? false
    }

    private func seconds(_ duration: Duration) -> String { "\(duration.milliseconds / 1000) s" }
}

/// Decides whether a hung primary, which can't commit, is replaced by another member (protocol: Health).
extension Node {
    /// Whether the local primary is hung and must be killed, because another member is able and allowed to
    /// take over.
    fileprivate var mustKillHungPrimary: Bool {
        isCurrentPrimary && fence.armedEpoch == raft.term && hang != nil && !switchover.isClosed
            && jobs.foreground?.order.kind != .stop && hangSuccessor != nil
    }

    /// The member that would take over if the local primary hangs, or nil if no member is able and allowed to
    /// take over.
    fileprivate var hangSuccessor: MemberID? {
        guard let document, document.durability.isQuorum || settings.hangFailover, !breaksLoop else {
            return nil
        }
        // A member with a hung disk can't take part in the failover step that stops replication and compares
        // WAL positions. The other voters must therefore form a majority without this member.
        if storageHang != nil, !othersAreMajority { return nil }
        return restartCandidate.flatMap { logStall == nil || isStable($0) ? $0 : nil }
    }

    /// A message that tells the operator whether the hung local primary will be replaced, and if not, why
    /// not.
    var hangOutcome: String {
        if let successor = hangSuccessor {
            return "Postgres will be killed, and \(successor) will take over as primary"
        }
        if breaksLoop {
            return "\(me) stays primary, because earlier failovers did not fix the problem"
        }
        if isPaused { return "\(me) stays primary, because the cluster is paused" }
        if document?.durability.isQuorum != true, !settings.hangFailover {
            return "\(me) stays primary, because hang_failover is off"
        }
        return "\(me) stays primary, because no other member can take over"
    }
}

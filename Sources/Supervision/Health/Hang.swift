import Consensus

extension Rule {
    static let hungFence = Rule(
        name: "hung-fence",
        why: "A hung primary is killed, so that another member can take over.",
        applies: { $0.mustLeaveHung },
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
    /// The newest health report, unless it is too old to count.
    var freshHealth: HealthReport? {
        health.report.flatMap { now - $0.takenAt < HealthReport.validity ? $0 : nil }
    }

    /// Why the local Postgres counts as hung; nil when it works, is only slow, or is not running.
    var hang: String? {
        guard isAlive, suspendedUntil == nil else { return nil }
        if let hang = storageHang ?? damage { return hang }
        // The poller has waited for half of the default timeout already. A longer one is added to that.
        if postgres.state == .unresponsive,
            now - (health.unresponsiveSince ?? now) >= settings.hangTimeout - HealthReport.timeout
        {
            return "Postgres does not answer the agent's queries"
                + (postgres.report?.error.map { ": \($0)" } ?? "")
        }
        guard let silence = freshHealth?.connectionSilence, silence >= settings.hangTimeout,
            now - (fence.wokeAt ?? .distantPast) >= settings.hangTimeout
        else {
            return nil
        }
        return "connection attempts to Postgres have hung for \(seconds(silence))"
    }

    /// Why the local Postgres refuses all new sessions; nil when its files are in order.
    var damage: String? {
        guard isAlive, let error = freshHealth?.damage else { return nil }
        return "files of its data directory are missing or corrupt: \(error)"
    }

    /// Why nothing can be written to the WAL disk. The finding stays after Postgres has ended.
    var storageHang: String? {
        guard let health = freshHealth, health.storageSilence >= settings.hangTimeout else { return nil }
        let error = health.storageError.map { " (\($0))" } ?? ""
        return "no write to its WAL disk has completed for \(seconds(health.storageSilence))"
            + error
    }

    /// The error that explains this member's other symptoms, for `status`.
    var graveError: String? {
        let failure = unwrittenReason ?? postgresFailure ?? hang ?? unkillable
        guard let loopAdvice else { return failure }
        return failure.map { "\($0); \(loopAdvice)" } ?? loopAdvice
    }

    /// A lesser problem of this member: low disk space, a misconfiguration, or refused settings.
    var healthWarning: String? {
        if let diskWarning { return diskWarning }
        if let report = health.report, report.isSpaceScarce { return scarcity(report) }
        return freshHealth?.advice ?? settingsRefusal
    }

    /// Whether there is a Postgres of this cluster to be probed.
    public var wantsHealthProbes: Bool { isAlive && foreignSystem == nil }

    mutating func watchHealth() {
        let isUnasked = isAlive && postgres.report?.isStopping == true && jobs.foreground?.order.kind != .stop
        health.observe(isStoppingUnasked: isUnasked, at: now)
        health.observe(isUnresponsive: postgres.state == .unresponsive, at: now)
    }

    /// Whether a stop that the agent did not order has lasted so long that Postgres must be waiting for
    /// clients.
    var isHalfStopped: Bool {
        health.unaskedStopSince.map { now - $0 >= HealthReport.timeout } ?? false
    }

    private func seconds(_ duration: Duration) -> String { "\(duration.milliseconds / 1000) s" }
}

/// A primary that can't commit makes way for another (protocol: Health).
extension Node {
    /// Whether the local primary hangs and another member may take over.
    var mustLeaveHung: Bool {
        holdsPrimacy && armedEpoch == raft.term && hang != nil && !switchover.isClosed
            && jobs.foreground?.order.kind != .stop && hangSuccessor != nil
    }

    /// The member that takes over from a hung primary; nil when none may or can.
    var hangSuccessor: MemberID? {
        guard let document, document.durability.isQuorum || settings.hangFailover, !breaksLoop else {
            return nil
        }
        // A member with a hung disk can't answer the next freeze, so the others must be a majority.
        if storageHang != nil, !othersAreMajority { return nil }
        return restartCandidate
    }

    /// What happens to the local primary because it hangs, as text for the operator.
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

    /// Why this member should not become primary now, according to the probes.
    var healthUnfit: String? {
        // The only voter has no successor, and must be ready when its disk recovers.
        if isAlone { return nil }
        return unkillable ?? hang ?? startObstacle
    }
}

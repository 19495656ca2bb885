import Consensus

/// The period without writes that ended when a primary began to accept clients. The coding keys are the JSON
/// keys that `matriarch events --json` prints.
public struct Outage: Hashable, Codable, Sendable {
    public var milliseconds: Int64
    /// Whether the real downtime may have been longer than `milliseconds`. This is the case if no running
    /// agent saw the downtime begin, if the old primary's own agent did not see it begin, or if writes may
    /// not resume as soon as the new primary accepts clients.
    public var isLowerBound: Bool
    /// A description of what happened to the former primary. It is nil unless the cause that the event
    /// records would be misleading by itself.
    public var reason: String?

    private enum CodingKeys: String, CodingKey {
        case milliseconds, reason
        case isLowerBound = "at_least"
    }
}

/// Tracks the last time at which the cluster accepted writes, as far as this agent has seen. A new primary
/// uses this time to compute the downtime (docs/internals/problems.md: Downtime).
struct LastWriteTracker: Sendable {
    /// Half of the polling interval. The primary's test write and the agent's poll of Postgres each run once
    /// per second, so a change that they detect happened about this much earlier on average.
    static let halfPollInterval = Duration.milliseconds(500)

    /// The last time at which writes are known to have worked, or nil if this agent has never seen them work.
    private(set) var last: Instant?
    /// The time at which the primary last announced that writes work. It is nil once the primary has
    /// announced that they do not.
    private var flowingAt: Instant?
    private var received: (lsn: LSN, at: Instant)?
    /// The start time of the last successful test write (`passed`), and the time at which the agent last read
    /// that result (`seen`). It is set only on the primary.
    private var probe: (passed: Instant, seen: Instant)?
    /// The time of the last successful write before this primary's Postgres was suspended, or nil if no such
    /// time is known.
    private(set) var suspendedAfter: Instant?
    /// Whether writes were blocked on purpose at some time after `last`. This happens while the cluster is a
    /// standby cluster, and while a major upgrade or its rollback keeps clients waiting.
    private(set) var isHeldOnPurpose = false

    mutating func worked(at instant: Instant) { (last, isHeldOnPurpose) = (instant, false) }

    mutating func probed(_ passed: Instant?, at now: Instant) {
        (probe, suspendedAfter) = (passed.map { ($0, now) }, nil)
    }

    /// Records that the local primary was suspended. If the primary was checking its commits until just now,
    /// its last test write is the best estimate of when writes stopped. The other members' estimates are
    /// worse, because they may receive the primary's announcements late.
    mutating func suspended(at now: Instant) {
        guard let probe, now - probe.seen < Self.halfPollInterval * 3 else { return }
        suspendedAfter = probe.passed
    }

    mutating func heldOnPurpose() { isHeldOnPurpose = true }

    /// Updates the time of the last write from a `PrimaryAnnouncement`, which is the primary's status as the
    /// leader announces it with each heartbeat.
    mutating func heard(_ beacon: PrimaryAnnouncement, within heartbeat: Duration, at now: Instant) {
        if beacon.opened {
            worked(at: now - .milliseconds(min(max(0, beacon.stalledMilliseconds ?? 0), 1 << 40)))
        } else if let flowingAt, now - flowingAt <= heartbeat * 2 {
            // A primary announces immediately that it has stopped accepting clients, so writes worked until
            // now.
            last = now
        }
        flowingAt = beacon.opened && beacon.stalledMilliseconds == nil ? now : nil
    }

    /// Advances the time of the last write when the local standby has received more WAL. If the primary's
    /// agent dies, its Postgres keeps accepting writes until the lease expires, and the arriving WAL is the
    /// only evidence of those writes.
    mutating func polled(_ report: PostgresReport) {
        defer { received = report.streaming ? report.position.map { ($0.lsn, report.takenAt) } : nil }
        guard flowingAt != nil, let received, let lsn = report.position?.lsn, lsn > received.lsn else {
            return
        }
        let arrival = received.at + min((report.takenAt - received.at) / 2, Self.halfPollInterval)
        last = max(last ?? arrival, arrival)
    }
}

extension Node {
    /// The time at which writes on the local primary stopped completing. It is nil while the agent's test
    /// writes succeed in time.
    var writesStalledAt: Instant? {
        guard let passed = health.writes.passed ?? leadership?.primary.openedAt,
            health.writes.hasFailed || now - passed > LastWriteTracker.halfPollInterval * 3
        else { return nil }
        // Writes really stopped up to a second after `passed`. The earlier time is used because clients also
        // need a moment to resume after the stall.
        return passed
    }

    /// Records whether writes currently work, or are blocked on purpose. This is called before the agent
    /// handles each event, because handling the event may make the primary stop accepting writes.
    mutating func noteWrites() {
        if isPrimaryOnRecord, wantsWriteProbe {
            writeTrail.worked(at: writesStalledAt ?? now)
            writeTrail.probed(health.writes.passed, at: now)
        }
        if view.refusesWrites || view.upgrade?.phase.holdsClients == true { writeTrail.heldOnPurpose() }
    }

    /// The time since this member last saw writes work, in milliseconds, for its status report. It is nil
    /// while a primary accepts clients, and if this agent has never seen writes work.
    var unwrittenMilliseconds: Int64? {
        openPrimary == nil ? writeTrail.last.map { (now - $0).milliseconds } : nil
    }

    /// Computes the downtime that preceded `opening`, the event that records that the local primary has begun
    /// to accept clients. Returns nil for the first primary of a new cluster, for a primary that accepted
    /// writes without interruption, and in a standby cluster.
    func outage(before opening: EventRecord) -> Outage? {
        let told = peers.reports.compactMap { heard in
            heard.report.unwrittenMilliseconds.map { heard.at - .milliseconds(min(max(0, $0), 1 << 40)) }
        }
        let hasGoneOn = leadership?.primary.isResumed == true && leadership?.primary.diedAt == nil
        let wasSuspended = fence.wokeAt.map { $0 >= leadership?.startedAt ?? now } ?? false
        if opening.cause == .founded || hasGoneOn && !wasSuspended || document?.source != nil { return nil }
        let own = wasSuspended ? writeTrail.suspendedAfter : nil
        let last = own ?? (told + [writeTrail.last].compactMap { $0 }).max()
        var length = (now - (last ?? startedAt)).milliseconds
        let phases = Int64(opening.phases.reduce(0) { $0 + $1.milliseconds }.rounded())
        // The event lists the durations of the takeover's phases. If their sum is close to the estimate, the
        // phases began with the failure, and their sum is the more exact value.
        if last != nil, abs(length - phases) < LastWriteTracker.halfPollInterval.milliseconds {
            length = phases
        }
        let former = opening.former ?? me
        let reason: String? =
            if wasShutDown(former), opening.cause != .switchover {
                "\(former) had been shut down"
            } else {
                last == nil
                    ? "no reachable agent had seen a working primary since it started (possible "
                        + "cause: the whole cluster was down)" : nil
            }
        // If the phases took clearly longer than the estimate, the old primary's Postgres kept running after
        // its agent was lost. Without that agent the proxies may have held back replies, so clients may have
        // seen a longer downtime.
        let wasUnwatched =
            opening.cause == .leaderLost
            && phases - length > (raft.timings.heartbeat + LastWriteTracker.halfPollInterval).milliseconds
        // Writes may not resume immediately in two cases. After a suspension, commits wait for the next TCP
        // retransmission to the standbys. With a nearly full disk, `disk_read_only_at` refuses writes.
        let mayLast = wasSuspended || document?.fullDisk != nil
        let isLowerBound = last == nil || wasUnwatched || mayLast
        return Outage(milliseconds: length, isLowerBound: isLowerBound, reason: reason)
    }

    private func wasShutDown(_ member: MemberID) -> Bool {
        let work = plannedWork(of: member)
        return work == .stop || work == .start && isReachable(member)
    }

    /// Records a single `failover` alarm if the local primary has begun to accept clients after an unplanned
    /// outage. Switchovers, restarts and other work that an operator requested raise no alarm.
    mutating func recordFailover(_ opening: EventRecord) {
        guard let outage = opening.outage, opening.cause != .switchover, opening.cause != .returned,
            requests.restart == nil, !wasShutDown(opening.former ?? me),
            !(outage.isLowerBound && alarms.wasStopped), !writeTrail.isHeldOnPurpose
        else { return }
        let former = opening.former ?? me
        let why =
            opening.cause == .leaderLost ? "\(former) stopped responding" : "Postgres on \(former) failed"
        let what = former == me ? "\(me) is the primary again" : "\(me) took over from \(former)"
        let length =
            (outage.isLowerBound ? "at least " : "") + Duration.milliseconds(outage.milliseconds).roughly
        var event = newEvent(
            .failover, .alarm,
            "\(what) after \(length) of downtime: \(outage.reason ?? why)"
                + Problem.remedyMark + "find the cause in `matriarch events`, and in the journal on \(former)"
        )
        event.alarm = Problem.Key(kind: event.kind, member: former.name)
        emit(.record(event))
    }
}

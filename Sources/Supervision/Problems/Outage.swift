import Consensus

/// The write downtime before a primary opened. The keys are those of `matriarch events --json`.
public struct Outage: Hashable, Codable, Sendable {
    public var milliseconds: Int64
    /// No running agent saw it begin, or the primary's did not, or writes may not resume at the opening.
    public var isLowerBound: Bool
    /// What became of the former primary, where the event's cause would mislead.
    public var reason: String?

    private enum CodingKeys: String, CodingKey {
        case milliseconds, reason
        case isLowerBound = "at_least"
    }
}

/// When writes last worked, as far as this agent has seen (docs/internals/problems.md: Downtime).
struct WriteTrail: Sendable {
    /// The write probe and the poller look each second, so what they miss began about this much earlier.
    static let halfLook = Duration.milliseconds(500)

    private(set) var last: Instant?
    /// When the primary last said that writes work; nil once it has said otherwise.
    private var flowingAt: Instant?
    private var received: (lsn: LSN, at: Instant)?
    /// On the primary: when its last write probe that passed had begun, and when that was last looked at.
    private var probe: (passed: Instant, seen: Instant)?
    /// The last write before this primary was suspended.
    private(set) var suspendedAfter: Instant?
    /// Since then the cluster has followed a source, or an upgrade or its rollback has held clients.
    private(set) var isHeldOnPurpose = false

    mutating func worked(at instant: Instant) { (last, isHeldOnPurpose) = (instant, false) }

    mutating func probed(_ passed: Instant?, at now: Instant) {
        (probe, suspendedAfter) = (passed.map { ($0, now) }, nil)
    }

    /// A primary that has watched its commits until now knows best. The others may hear its beacons late.
    mutating func suspended(at now: Instant) {
        guard let probe, now - probe.seen < Self.halfLook * 3 else { return }
        suspendedAfter = probe.passed
    }

    mutating func heldOnPurpose() { isHeldOnPurpose = true }

    mutating func heard(_ beacon: Beacon, within heartbeat: Duration, at now: Instant) {
        if beacon.opened {
            worked(at: now - .milliseconds(min(max(0, beacon.stalledMilliseconds ?? 0), 1 << 40)))
        } else if let flowingAt, now - flowingAt <= heartbeat * 2 {
            // A primary tells at once that it has closed.
            last = now
        }
        flowingAt = beacon.opened && beacon.stalledMilliseconds == nil ? now : nil
    }

    /// Postgres outlives a dead agent until the lease ends, and only its WAL shows that.
    mutating func polled(_ report: PostgresReport) {
        defer { received = report.streaming ? report.position.map { ($0.lsn, report.takenAt) } : nil }
        guard flowingAt != nil, let received, let lsn = report.position?.lsn, lsn > received.lsn else {
            return
        }
        let arrival = received.at + min((report.takenAt - received.at) / 2, Self.halfLook)
        last = max(last ?? arrival, arrival)
    }
}

extension Node {
    /// When the local primary's writes stopped; nil while its probe passes in time.
    var writesStalledAt: Instant? {
        guard let passed = health.writes.passed ?? leadership?.primary.openedAt,
            health.writes.hasFailed || now - passed > WriteTrail.halfLook * 3
        else { return nil }
        // They stopped within a second after that, and clients need a moment to come back.
        return passed
    }

    /// Called before each event, which may close the primary.
    mutating func noteWrites() {
        if isPrimaryOnRecord, wantsWriteProbe {
            writeTrail.worked(at: writesStalledAt ?? now)
            writeTrail.probed(health.writes.passed, at: now)
        }
        if view.refusesWrites || view.upgrade?.phase.holdsClients == true { writeTrail.heldOnPurpose() }
    }

    /// For this member's report, while no primary is open.
    var unwrittenMilliseconds: Int64? {
        openPrimary == nil ? writeTrail.last.map { (now - $0).milliseconds } : nil
    }

    /// Nil for the first primary, and for one that has taken writes all along.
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
        // Where they begin with the failure, the phases are more exact.
        if last != nil, abs(length - phases) < WriteTrail.halfLook.milliseconds { length = phases }
        let former = opening.former ?? me
        let reason: String? =
            if wasShutDown(former), opening.cause != .switchover {
                "\(former) had been shut down"
            } else {
                last == nil
                    ? "no reachable agent had seen a working primary since it started (possible "
                        + "cause: the whole cluster was down)" : nil
            }
        // Postgres has outlived its agent, without which the proxies may have held replies back.
        let wasUnwatched =
            opening.cause == .leaderLost
            && phases - length > (raft.timings.heartbeat + WriteTrail.halfLook).milliseconds
        // After a stall commits wait for TCP's next retransmission, and the disk limit refuses them.
        let mayLast = wasSuspended || document?.fullDisk != nil
        let isLowerBound = last == nil || wasUnwatched || mayLast
        return Outage(milliseconds: length, isLowerBound: isLowerBound, reason: reason)
    }

    private func wasShutDown(_ member: MemberID) -> Bool {
        let work = plannedWork(of: member)
        return work == .stop || work == .start && isReachable(member)
    }

    /// Raises one alarm for an opening that no operator has asked for.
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

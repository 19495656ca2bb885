import Consensus

/// *Opens* the primary, which means that clients are allowed to connect to it, and records the events that
/// describe the opening.
extension Node {
    /// Opens the primary to clients as soon as that is safe, and records the event. Does nothing if the
    /// primary is already open.
    mutating func noteOpening() {
        guard leadership != nil, leadership?.primary.openedAt == nil, writesAsPrimary, let leadership,
            !view.isDemoting, mayOpen(leadership)
        else { return }
        self.leadership?.primary.opened(at: now)
        postgres.opened()
        var opening = failoverRecord(leadership)
        opening.outage = outage(before: opening)
        emit(.record(opening))
        recordFailover(opening)
        alarms.primaryOpened()
        // This Postgres release must not be promoted under synchronous replication, but that is only a
        // warning here. If this member is alone, or all members run the same release, no other member could
        // be the primary.
        if document?.durability.isQuorum == true, let why = settings.unfitForQuorum {
            record(
                .unpromotable, .warning,
                "\(me) is the primary now, but once it is a standby, a failover could not promote it "
                    + "again: \(why)")
        }
        drive(.beat)
    }

    /// Whether clients may be let in. With synchronous replication, enough synchronous standbys must first
    /// have the primary's WAL, because whatever a client reads must survive the next failover. Otherwise it
    /// is enough that Postgres is configured as primary, or has kept running as primary from an earlier term.
    private func mayOpen(_ leadership: Leadership) -> Bool {
        if document?.durability.isQuorum == true { return isSecured }
        return postgres.applied?.isPrimary == true
            || (leadership.primary.isResumed && leadership.primary.diedAt == nil)
    }

    /// Returns the event that says that this primary accepts writes, with the cause and the duration of each
    /// phase of the takeover.
    private func failoverRecord(_ leadership: Leadership) -> EventRecord {
        var marks = [("detected", leadership.detectedAt), ("elected", leadership.startedAt)]
        if let frozen = leadership.promotion.majorityFrozenAt { marks.append(("frozen", frozen)) }
        if let promoted = leadership.promotion.promotedAt, leadership.promotion.promoted != nil {
            marks.append(("promoted", promoted))
        }
        marks.append(("open", now))
        // If Postgres died while this member was the Raft leader, the phases before its death are left out.
        var previous = leadership.primary.diedAt ?? leadership.lastHeard
        // When a standby cluster is promoted, its leader may have been elected months earlier. The phases
        // then start when the standbys stopped replication.
        if document?.formerSource != nil, cause(of: leadership) == .founded {
            previous = max(previous, leadership.promotion.majorityFrozenAt ?? previous)
        }
        var phases: [EventRecord.Phase] = []
        if leadership.primary.diedAt == nil, let closing = switchover.closing, closing.term + 1 == raft.term {
            phases = [
                .init(name: "drained", milliseconds: Double(closing.times.drainMilliseconds)),
                .init(name: "stopped", milliseconds: Double(closing.times.stopMilliseconds)),
            ]
            previous = closing.at
        }
        for (name, instant) in marks where instant >= previous {
            let length = Double((instant - previous).nanoseconds) / 1_000_000
            phases.append(.init(name: name, milliseconds: length))
            previous = instant
        }
        let timeline = document?.primary?.timeline ?? 0
        var event = newEvent(
            .open, .notice, "\(me) accepts writes as primary (term \(raft.term), timeline \(timeline))")
        event.phases = phases
        event.cause = cause(of: leadership)
        if view.lineage?.epoch == raft.term, leadership.primary.diedAt == nil, event.cause != .founded {
            event.former = formerPrimary
        }
        return event
    }

    private func cause(of leadership: Leadership) -> EventRecord.Cause {
        if leadership.primary.isStoppedForUpgrade { return .returned }
        if leadership.primary.diedAt != nil { return .postgresEnded }
        if view.lineage?.epoch != raft.term { return .returned }
        if let lineage = view.lineage, document?.isFirst(lineage) == true { return .founded }
        // A switchover whose shutdown was cut short reports no final WAL position, so the term in which the
        // old primary closed to clients is checked too.
        if [switchover.final?.term, switchover.closing?.term].contains(raft.term - 1) { return .switchover }
        return raft.releasedTerm + 1 == raft.term ? .givenUp : .leaderLost
    }

    /// Records an event when the first standby streams from this primary after it has opened to clients.
    mutating func noteFollowing() {
        guard let opened = leadership?.primary.openedAt, leadership?.primary.followedAt == nil, now > opened,
            postgres.report?.standbys.contains(where: {
                $0.name.hasPrefix(Member.synchronousPrefix) && $0.state == "streaming"
            }) == true
        else { return }
        leadership?.primary.followed(at: now)
        var event = newEvent(.followed, .info, "the first standby is streaming from \(me)")
        event.phases = [.init(name: "followed", milliseconds: Double((now - opened).nanoseconds) / 1_000_000)]
        emit(.record(event))
    }

    /// The reason why the local primary does not accept clients yet. Nil if it already accepts them, or if
    /// this member is not the primary.
    var openingObstacle: String? {
        guard leadership != nil, leadership?.primary.openedAt == nil, writesAsPrimary else { return nil }
        if let why = jobs.failure(of: .configure)?.reason {
            return "\(OrderKind.configure.activity) failed: \(why)"
        }
        guard postgres.applied != nil, let syncSet = document?.durability.target else {
            return "Postgres is being configured as primary"
        }
        let standbys = syncSet.members.filter { $0 != me }.map(\.name).joined(separator: ", ")
        return
            "waiting for \(syncSet.acknowledgements) of the standbys (\(standbys)) to confirm receipt of all "
            + "of the primary's WAL"
    }

    /// Proposes `document`, in which this member's running Postgres continues as the primary in the new term.
    /// Returns whether the document was proposed.
    mutating func resumeAsPrimary(by document: ClusterDocument) -> Bool {
        guard propose(document, "\(me) continues as primary in term \(raft.term)") else { return false }
        leadership?.primary.resumed()
        return true
    }

    /// Handles the first report that a newly started agent gets from the guard, the process that supervises
    /// Postgres. If Postgres still runs as the cluster's primary under a valid lease, Raft is told to
    /// campaign at once, so that Postgres can keep that role.
    mutating func reattach(to report: GuardReport) {
        guard let epoch = report.epoch, report.isPostgresAlive, report.deadline > now,
            let primary = document?.primary, primary.member == me, primary.epoch == epoch,
            document?.hasOpenPrimary == true
        else { return }
        record(
            .reattached, .notice,
            "the agent started and found Postgres still running as the primary (term \(epoch))")
        drive(.resume)
    }
}

import Consensus

/// Opening the primary to clients, and the events that record it.
extension Node {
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
        // The primary opens anyway: if it is alone, or all members run that release, no other could lead.
        if document?.durability.isQuorum == true, let why = settings.unfitForQuorum {
            record(
                .unpromotable, .warning,
                "\(me) is the primary now, but once it is a standby, a failover could not promote it "
                    + "again: \(why)")
        }
        drive(.beat)
    }

    /// What a client reads must survive the next failover, so enough synchronous standbys must hold it first.
    private func mayOpen(_ leadership: Leadership) -> Bool {
        if document?.durability.isQuorum == true { return isSecured }
        return postgres.applied?.isPrimary == true
            || (leadership.primary.isResumed && leadership.primary.diedAt == nil)
    }

    private func failoverRecord(_ leadership: Leadership) -> EventRecord {
        var marks = [("detected", leadership.detectedAt), ("elected", leadership.startedAt)]
        if let frozen = leadership.promotion.majorityFrozenAt { marks.append(("frozen", frozen)) }
        if let promoted = leadership.promotion.promotedAt, leadership.promotion.promoted != nil {
            marks.append(("promoted", promoted))
        }
        marks.append(("open", now))
        // If Postgres died under this leader, the phases before its death are left out.
        var previous = leadership.primary.diedAt ?? leadership.lastHeard
        // The leader of a standby cluster may have been elected months before its promotion.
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
        // A shutdown that was cut short leaves no final position.
        if [switchover.final?.term, switchover.closing?.term].contains(raft.term - 1) { return .switchover }
        return raft.releasedTerm + 1 == raft.term ? .givenUp : .leaderLost
    }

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

    /// Why the local primary admits no clients yet; nil when it does, or when this member is not primary.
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

    mutating func resumeAsPrimary(by document: ClusterDocument) -> Bool {
        guard propose(document, "\(me) continues as primary in term \(raft.term)") else { return false }
        leadership?.primary.resumed()
        return true
    }

    /// Has Raft resume when the guard's first report shows this member's Postgres running as the primary.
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

import Consensus

/// Records the events that describe how a primary came to accept writes: the phases of the failover or
/// switchover, their cause, and the downtime.
extension Node {
    /// Records that this leader's primary has just been opened to clients.
    mutating func recordOpening(under leadership: LeaderTermState) {
        var opening = failoverRecord(leadership)
        addOutage(to: &opening)
        emit(.record(opening))
        alarms.primaryOpened()
    }

    /// Returns the event that says that this primary accepts writes, with the cause and the duration of each
    /// phase of the takeover.
    private func failoverRecord(_ leadership: LeaderTermState) -> EventRecord {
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
            event.former = document?.formerPrimary
        }
        return event
    }

    private func cause(of leadership: LeaderTermState) -> EventRecord.TakeoverCause {
        if leadership.primary.isStoppedOnPurpose { return .returned }
        if leadership.primary.diedAt != nil { return .postgresEnded }
        if view.lineage?.epoch != raft.term { return .returned }
        if let lineage = view.lineage, document?.isFirst(lineage) == true { return .founded }
        // A switchover whose shutdown was cut short reports no final WAL position, so the term in which the
        // old primary closed to clients is checked too.
        if [switchover.final?.term, switchover.closing?.term].contains(raft.term - 1) { return .switchover }
        return raft.releasedTerm + 1 == raft.term ? .givenUp : .leaderLost
    }
}

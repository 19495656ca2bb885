import Consensus

/// *Opens* the primary, which means that clients are allowed to connect to it.
extension Node {
    /// Opens the primary to clients as soon as that is safe, and records the event. Does nothing if the
    /// primary is already open.
    mutating func noteOpening() {
        guard leadership != nil, leadership?.primary.openedAt == nil, writesAsPrimary, let leadership,
            !isPrimaryRetired, reasonToDelayOpening == nil, mayOpen(leadership)
        else { return }
        self.leadership?.primary.opened(at: now)
        postgres.opened()
        recordOpening(under: leadership)
        // This Postgres release must not be promoted under synchronous replication, but that is only a
        // warning here. If this member is alone, or all members run the same release, no other member could
        // be the primary.
        if document?.durability.isQuorum == true, let why = settings.unfitForQuorum {
            record(
                .unpromotable, .warning,
                "\(me) is the primary now, but once it is a standby, a failover could not promote it "
                    + "again: \(why)")
        }
        stepRaft(.beat)
    }

    /// Whether clients may be let in. With synchronous replication, enough synchronous standbys must first
    /// have the primary's WAL, because whatever a client reads must survive the next failover. Otherwise it
    /// is enough that Postgres is configured as primary, or has kept running as primary from an earlier term.
    private func mayOpen(_ leadership: LeaderTermState) -> Bool {
        if document?.durability.isQuorum == true { return isSyncQuorumConfirmed }
        return postgres.applied?.isPrimary == true
            || (leadership.primary.isResumed && leadership.primary.diedAt == nil)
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
            return "\(PostgresOperationKind.configure.activity) failed: \(why)"
        }
        if let reasonToDelayOpening { return reasonToDelayOpening }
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
        stepRaft(.resume)
    }
}

import Consensus

/// Raises the alarm `commits-lost` when a promotion is not proven to keep every acknowledged commit.
extension Node {
    /// How long the alarm stays in the list of current problems. No later state of the cluster undoes the
    /// loss, so the alarm ends by time, and its event remains.
    private static let lossAlarmTime = Duration.seconds(3600)

    /// Raises the alarm, if it is due, for this member's promotion at `position`.
    ///
    /// - Parameter document: The cluster document before the promotion is reserved in it.
    mutating func reportCommitsLeft(after position: WALPosition, _ document: ClusterDocument) {
        guard let promotion = leadership?.promotion, mayLoseCommits(after: position, document, promotion),
            let former = document.primary?.member
        else { return }
        let known = position.lsn.behind(furthestKnown(position, document, promotion).lsn)
        let period =
            peers.trail.time(atOrBefore: position.lsn).map { "in the \((now - $0).wholeSeconds + 1) s" }
            ?? "in a period of unknown length"
        reportLoss(
            "this failover \(known > 0 ? "discards at least \(known.byteSize) of WAL, with" : "may discard") "
                + "commits that \(former) acknowledged after WAL position \(position), \(period) before this "
                + "alarm. That WAL is in pg_wal on \(former), and moves to <data_directory>.diverged when "
                + "\(former) rejoins",
            after: position)
    }

    /// Raises the alarm for the forced promotion of a standby cluster that has its source's WAL up to `end`.
    mutating func reportCommitsLeft(atSourceAfter end: WALPosition) {
        let received = peers.trail.time(atOrBefore: end.lsn).map {
            ", which arrived here \((now - $0).wholeSeconds + 1) s before this alarm"
        }
        reportLoss(
            "this promotion may discard commits that the source acknowledged after WAL position \(end)"
                + "\(received ?? ""). That WAL is in pg_wal at the source. `matriarch cluster demote` there "
                + "moves it to <data_directory>.diverged",
            after: end)
    }

    private mutating func reportLoss(_ cause: String, after position: WALPosition) {
        var problem = Problem.alarm(
            .commitsLost, cause,
            remedy: "read that WAL with pg_waldump, and have the applications repeat what is missing")
        problem.stage = position.description
        observe(.commitsLost, problem, until: now + Node.lossAlarmTime)
    }
}

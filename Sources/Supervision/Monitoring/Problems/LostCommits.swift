import Consensus

extension AlarmTracker {
    /// How long the alarm `commits-lost` stays in the list of current problems. No later state of the cluster
    /// undoes the loss, so the alarm ends by time, and its event remains.
    private static let lossAlarmTime = Duration.seconds(3600)

    /// Raises the alarm `commits-lost` for a takeover that is not proven to keep every acknowledged commit.
    ///
    /// - Parameters:
    ///   - cause: A text that gives the period of the loss, and says where its WAL is.
    ///   - term: The Raft term of the takeover, which tells this loss from an earlier one.
    mutating func reportLoss(_ cause: String, in term: Term, on me: MemberID, at now: Instant) {
        let problem = Problem.alarm(
            .commitsLost, of: me.name, part: "term-\(term)", "\(me): \(cause)",
            remedy: "read that WAL with pg_waldump, and have the applications repeat what is missing")
        observe(.commitsLost, problem, until: now + Self.lossAlarmTime)
    }
}

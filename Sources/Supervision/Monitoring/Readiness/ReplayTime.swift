import Consensus

/// Estimates how long each member needs to replay its WAL, and uses the estimate to rank candidates for
/// promotion and to report slow replay (docs/internals/replay.md).
extension Node {
    /// The longest replay time that is acceptable for a member that is to be promoted. Clients can't write
    /// during that replay, so beyond this time the agent looks for a faster alternative.
    private static let briefReplay = Duration.seconds(2)
    /// The largest backlog, in bytes, that always counts as quick to replay. A rate measured on so little WAL
    /// is mostly noise.
    private static let briefBytes: UInt64 = 1 << 20
    /// The replay rate, in bytes per second, that is assumed for a member that reports no estimate.
    private static let assumedRate = Double(16 << 20)

    private func replayReport(of member: MemberID) -> MemberReport? {
        member == me ? ownReport() : peers.report(of: member)?.report
    }

    /// Returns how long `member` is expected to replay WAL before it can be promoted, or can follow a new
    /// primary.
    func replayTime(of member: MemberID) -> Duration {
        guard let report = replayReport(of: member) else { return .zero }
        return report.replayMilliseconds.map { .milliseconds($0) }
            ?? Duration.seconds(1).scaled(by: Double(report.unreplayed) / Node.assumedRate)
    }

    /// Whether promoting `member` would block writes for a long time, because the member must first replay
    /// its WAL.
    func hasMuchToReplay(_ member: MemberID) -> Bool {
        guard let document, let report = replayReport(of: member) else { return false }
        // The member's Postgres does not accept connections yet, so its replay position is unknown.
        if report.endInFiles != nil, report.replayed == nil { return true }
        guard let time = report.replayMilliseconds else {
            return report.unreplayed > document.maximumLagOnFailover
        }
        return report.unreplayed > Node.briefBytes && .milliseconds(time) > Node.briefReplay
    }

    /// Ranks `member` by its replay time, where lower is better. The rank is 0 if the member could accept
    /// writes soon, and grows by one each time the replay time doubles. The estimate is too rough for a finer
    /// ranking.
    func replayRank(of member: MemberID) -> Int {
        guard hasMuchToReplay(member) else { return 0 }
        return Int64.bitWidth - max(1, replayTime(of: member).wholeSeconds).leadingZeroBitCount
    }

    /// Whether the local Postgres is making progress in replaying its local WAL, and is not streaming.
    /// Postgres connects to its upstream server only after it has replayed that WAL.
    var isWorkingOffBacklog: Bool { !postgres.isStreaming && replay.isAdvancing(at: now) }

    var replayFault: ReadinessFault? {
        guard replay.isTooSlow(at: now), let replayText = replay.replayText else { return nil }
        let verdict =
            replay.expected == nil ? "and replay makes no progress" : "more than maximum_replay_time"
        var fault = ReadinessFault(
            .replay, "\(replayText), \(verdict)",
            remedy:
                "terminate any blocking query that `matriarch doctor` reports; otherwise reduce the write "
                + "load, or give the standby a faster disk"
        )
        fault.reasonCode = .temporary
        return fault
    }
}

extension Duration {
    /// The duration as rounded text for an estimate, such as `40 s`, `3 min` or `5 h`.
    public var roughly: String {
        let units: [(length: Int64, name: String)] = [(86400, "days"), (3600, "h"), (60, "min")]
        let unit = units.first { wholeSeconds >= 2 * $0.length } ?? (1, "s")
        return "\(min(max(1, wholeSeconds / unit.length), 9999)) \(unit.name)"
    }
}

extension ReplayRateEstimator {
    /// A message that says how much WAL is left to replay and how long that will take, or nil if there is no
    /// backlog.
    var replayText: String? {
        guard backlog > 0 else { return nil }
        let time = expected.map { ", which takes about \($0.roughly)" } ?? ""
        return "\(backlog.byteSize) of WAL are left to replay\(time)"
    }
}

import Consensus

/// What follows from the time that members need to replay their WAL (docs/internals/replay.md).
extension Node {
    /// Clients may wait this long for a successor's replay before another way is looked for.
    private static let briefReplay = Duration.seconds(2)
    /// The rate that was measured on less is mostly chance.
    private static let briefBytes: UInt64 = 1 << 20
    /// Bytes per second of a member whose rate is not known, as that of an agent of release 0.4.
    private static let assumedRate = Double(16 << 20)

    private func replayReport(of member: MemberID) -> MemberReport? {
        member == me ? ownReport() : report(of: member)?.report
    }

    /// How long the member needs until it can be promoted, or can follow a new primary.
    func replayTime(of member: MemberID) -> Duration {
        guard let report = replayReport(of: member) else { return .zero }
        return report.replayMilliseconds.map { .milliseconds($0) }
            ?? Duration.seconds(1).scaled(by: Double(report.unreplayed) / Node.assumedRate)
    }

    /// Whether promoting the member would block writes for long, because it must first replay its WAL.
    func hasMuchToReplay(_ member: MemberID) -> Bool {
        guard let document, let report = replayReport(of: member) else { return false }
        // Its Postgres refuses sessions still.
        if report.endInFiles != nil, report.replayed == nil { return true }
        guard let time = report.replayMilliseconds else {
            return report.unreplayed > document.maximumLagOnFailover
        }
        return report.unreplayed > Node.briefBytes && .milliseconds(time) > Node.briefReplay
    }

    /// 0 for a member that can write soon, and one more for each doubling of its time. An estimate is not
    /// worth more than that.
    func replayRank(of member: MemberID) -> Int {
        guard hasMuchToReplay(member) else { return 0 }
        return Int64.bitWidth - max(1, replayTime(of: member).wholeSeconds).leadingZeroBitCount
    }

    /// Postgres works off WAL that no longer grows. It connects upstream only after that.
    var isWorkingOffBacklog: Bool { !isStreaming && replay.isAdvancing(at: now) }

    /// Nil while nothing is left.
    var replayText: String? {
        guard replay.backlog > 0 else { return nil }
        let time = replay.expected.map { ", which takes about \($0.roughly)" } ?? ""
        return "\(replay.backlog.byteSize) of WAL are left to replay\(time)"
    }

    var replayFault: ReadinessFault? {
        guard replay.isTooSlow(at: now), let replayText else { return nil }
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
    /// For an estimate: `40 s`, `3 min`, `5 h`.
    public var roughly: String {
        let units: [(length: Int64, name: String)] = [(86400, "days"), (3600, "h"), (60, "min")]
        let unit = units.first { wholeSeconds >= 2 * $0.length } ?? (1, "s")
        return "\(min(max(1, wholeSeconds / unit.length), 9999)) \(unit.name)"
    }
}

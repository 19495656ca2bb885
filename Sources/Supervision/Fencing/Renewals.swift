public import Consensus

/// How regularly this member's lease was renewed while its guard was armed.
struct Renewals: Sendable {
    static let memory = Duration.seconds(7 * 86400)
    private static let gapLimit = 100

    /// From the sending of one round that renewed the lease to the answers that renewed it next.
    private(set) var gaps = Histogram(bounds: [0.25, 0.5, 0.75, 1, 1.5, 2, 3, 4, 5, 7.5, 10, 15, 30, 60])
    /// The newest gaps that took more than half of the lease.
    private(set) var nearMisses: [(at: Instant, length: Duration)] = []
    /// When the last overdue renewal came.
    private(set) var steadySince = Instant.distantPast
    private var last: (sentAt: Instant, nextDue: Instant)?

    func isOverdue(at now: Instant) -> Bool { last.map { now > $0.nextDue } ?? false }

    mutating func renewed(sentAt: Instant, _ timings: Timings, at now: Instant) {
        if isOverdue(at: now) { steadySince = now }
        defer { last = (sentAt, now + timings.heartbeat * 3) }
        guard let gap = last.map({ now - $0.sentAt }) else { return }
        gaps.add(Double(gap.milliseconds) / 1000)
        if gap > timings.lease / 2 { nearMisses = nearMisses.suffix(Self.gapLimit - 1) + [(now, gap)] }
    }

    mutating func guardDisarmed() { last = nil }
}

extension Node {
    public var renewalGaps: Histogram { renewals.gaps }

    /// The voters whose links are needed at once, because the lease runs out or has.
    public var urgentVoters: [MemberID] {
        renewals.isOverdue(at: now) || isSuspended ? document?.voters.all ?? [] : []
    }

    /// For `matriarch doctor`; nil on a member that has not been primary since its agent started.
    public var leaseFinding: Finding? {
        guard renewals.gaps.count > 0, !isAlone, let lease = document?.lease else { return nil }
        if isOpen, fence.suspends, fence.report?.suspensionEnd == nil {
            return .advice(
                "lease",
                "this member's matriarch-guard is from an earlier release, and ignores lease_expiry = "
                    + "suspend. If the primary's lease expires, it kills Postgres instead of suspending it",
                remedy: "on that member, run `systemctl restart matriarchd`. The command switches over "
                    + "to another member, and then restarts both the agent and matriarch-guard")
        }
        let misses = renewals.nearMisses.filter { $0.length > lease / 2 && now - $0.at < Renewals.memory }
        guard let worst = misses.max(by: { $0.length < $1.length }) else {
            return Finding(
                .ok, "lease", "lease_duration is long enough: no lease renewal has taken more than half of it"
            )
        }
        let fitting = min((worst.length * 2).wholeSeconds + 1, 60)
        let longer = ", or accept slower failovers: matriarch config set lease_duration=\(fitting)s"
        return .advice(
            "lease",
            "\(misses.count) lease renewals took more than half of the lease of "
                + "\(lease.milliseconds) ms; the longest gap was \(worst.length.milliseconds) ms, "
                + "\((now - worst.at).roughly) ago",
            remedy: "find what stalls the network or the machines" + (lease < .seconds(fitting) ? longer : "")
        )
    }
}

public import Consensus

/// Statistics on how regularly the voters renewed this member's lease while the member was permitted to run
/// the primary.
struct LeaseRenewalStats: Sendable {
    /// How long a slow renewal is still reported by `matriarch doctor`.
    static let memory = Duration.seconds(7 * 86400)
    private static let gapLimit = 100
    /// The number of slow renewals from which `matriarch doctor` suggests a longer lease. A longer lease
    /// slows down every failover, so a single incident does not justify it.
    static let repeatedMisses = 3

    /// A histogram of the gaps between lease renewals, in seconds. A gap starts when the leader sends the
    /// heartbeats that lead to one renewal, and ends when the answers for the next renewal arrive.
    private(set) var gaps = Histogram(bounds: [0.25, 0.5, 0.75, 1, 1.5, 2, 3, 4, 5, 7.5, 10, 15, 30, 60])
    /// The most recent gaps that were longer than half of the lease duration, up to `gapLimit` of them.
    private(set) var nearMisses: [(at: Instant, length: Duration)] = []
    /// The time at which the most recent overdue renewal arrived. A renewal is overdue if it comes more than
    /// three heartbeat intervals after the previous one.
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

    /// The voters to which the agent must reconnect urgently. The list contains all voters while a lease
    /// renewal is overdue or Postgres is suspended after its lease expired, and is empty otherwise.
    public var urgentVoters: [MemberID] {
        renewals.isOverdue(at: now) || fence.isSuspended ? document?.voters.all ?? [] : []
    }

    /// The result of the lease check of `matriarch doctor`. It is nil if this member is the only voter, or
    /// has not been the primary since its agent started.
    public var leaseFinding: DiagnosticFinding? {
        guard renewals.gaps.count > 0, !isAlone, let lease = document?.lease else { return nil }
        let gaps = renewals.nearMisses.filter {
            $0.length > lease / 2 && now - $0.at < LeaseRenewalStats.memory
        }
        guard let worst = gaps.max(by: { $0.length < $1.length }) else {
            return DiagnosticFinding(
                .ok, "lease", "lease_duration is long enough: no lease renewal has taken more than half of it"
            )
        }
        let longest = "the longest gap was \(worst.length.milliseconds) ms, \((now - worst.at).roughly) ago"
        let search = "find what stalls the network or the machines"
        // A gap that outlasts the lease is recorded only if the primary was suspended and then continued.
        let misses = gaps.map(\.length).filter { $0 <= lease }
        guard let nearest = misses.max() else {
            let count = gaps.count == 1 ? "once" : "\(gaps.count) times"
            let text =
                "the primary's lease expired \(count); \(longest). "
                + "The primary was suspended and kept its sessions, so the lease does not need to be longer"
            return DiagnosticFinding(.note, "lease", text, remedy: search)
        }
        let fitting = min((nearest * 2).wholeSeconds + 1, 60)
        let longer = ", or accept slower failovers: matriarch config set lease_duration=\(fitting)s"
        let isHabit = misses.count >= LeaseRenewalStats.repeatedMisses && lease < .seconds(fitting)
        return .advice(
            "lease",
            "\(gaps.count) lease renewal\(gaps.count == 1 ? "" : "s") took more than half of the lease of "
                + "\(lease.milliseconds) ms; \(longest)",
            remedy: search + (isHabit ? longer : ""))
    }
}

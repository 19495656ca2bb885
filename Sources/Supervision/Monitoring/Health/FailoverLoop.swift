import Consensus

/// A crash or hang of a primary's Postgres. The next primary may suffer the same fault, because it has the
/// same data and the same clients.
public struct PrimaryFault: Hashable, Codable, Sendable {
    /// The way in which the primary's Postgres failed.
    enum Kind: String {
        case hang = "hang"
        case crash = "crash"
        /// The postmaster was killed or stopped by a signal. If this happens to several primaries in a row,
        /// an alarm is raised, but failovers continue.
        case signal = "signal"
    }

    /// The raw value of a `Kind`. It is stored as a string because an agent of a later release may report
    /// kinds that this release does not know.
    var kind: String
    /// The timeline on which the primary was writing when the fault occurred.
    var timeline: Timeline
    /// The number of consecutive primaries that have had this fault, including the primary that reports it.
    var count: Int
}

/// Stops a series of failovers that do not fix the problem. The third consecutive primary with the same fault
/// stays the primary (protocol: Health).
///
/// Each member reports the last fault that it had as the primary. If a new primary has the same fault, it
/// continues counting from the count of the member whose timeline it branched from.
extension Node {
    /// Failovers stop once this many primaries in a row have had the same fault. The last of these primaries
    /// keeps its role despite the fault.
    static let loopLength = 3
    /// How long a primary must run without a fault to count as healthy. A fault after this time is not
    /// considered inherited from the previous primary, and the primary's own earlier faults are forgotten.
    static let probation = Duration.seconds(120)

    /// The kind of fault that the local primary has now, or nil if it has none. A hung disk is ignored,
    /// because the next primary would not inherit that fault.
    private var inheritableFault: PrimaryFault.Kind? {
        guard isCurrentPrimary, !switchover.isRunning, requests.restart == nil else { return nil }
        if fence.isPostgresAlive {
            if fence.report?.wasKilled == true { return .signal }
            guard hang != nil, storageHang == nil else { return nil }
            return postgres.report?.isSuspended == true ? .signal : .hang
        }
        guard leadership?.primary.diedAt != nil, let guardReport = fence.report else { return nil }
        return guardReport.hasCrashed ? .crash : guardReport.wasKilled ? .signal : nil
    }

    /// Whether this member stays the primary despite its current fault, because failovers have repeatedly
    /// failed to fix the same fault.
    var breaksLoop: Bool {
        guard isInFailoverLoop, let kind = inheritableFault, kind != .signal else { return false }
        return health.primaryFault?.kind == kind.rawValue
    }

    /// Whether this primary's recorded fault has occurred on `loopLength` consecutive primaries.
    var isInFailoverLoop: Bool { ownFault?.count ?? 0 >= Node.loopLength }

    /// The recorded fault, if this member has remained the primary since it occurred. A new Raft term, as
    /// after a suspension, does not change that.
    private var ownFault: PrimaryFault? {
        guard let fault = health.primaryFault, isPrimaryOnRecord else { return nil }
        return fault.timeline == view.lineage?.timeline ? fault : nil
    }

    /// The description of the failover loop for `matriarch status` and for the alarm, or nil while there is
    /// no loop.
    var loopAdvice: String? {
        guard isInFailoverLoop, let primaryFault = health.primaryFault else { return nil }
        if primaryFault.kind == PrimaryFault.Kind.signal.rawValue {
            return "the postmaster was killed or stopped by a signal on \(primaryFault.count) "
                + "primaries in a row, most recently on this member. Possible senders are the kernel "
                + "(see dmesg), cron jobs and monitoring tools"
        }
        let what = primaryFault.kind == PrimaryFault.Kind.hang.rawValue ? "hung" : "crashed"
        return
            "Postgres has \(what) on \(primaryFault.count) primaries in a row, so failovers did not "
            + "help. Until Postgres has run normally for \(Node.probation.roughly), this member "
            + "stays primary even if Postgres fails in the same way again. `matriarch switchover` "
            + "still works"
    }

    /// Records a new fault of the local primary, or forgets the old fault once the primary has recovered.
    /// This is called each time before the agent evaluates its decision rules.
    mutating func watchPrimaryFaults() {
        guard let startedAt = leadership?.startedAt, let lineage = view.lineage else { return }
        guard let kind = inheritableFault else { return forgetFault() }
        let isKnown = ownFault?.kind == kind.rawValue
        health.faultSeen(at: now)
        if isKnown { return }
        let isSuccessor = lineage.epoch == raft.term && now - startedAt < Node.probation
        let before = isSuccessor ? faultsBefore(lineage, of: kind) : 0
        health.primaryFailed(PrimaryFault(kind: kind.rawValue, timeline: lineage.timeline, count: before + 1))
        // The alarm is raised right away, because the agent's next decision may give up the primary role, and
        // the loop would then no longer be detected.
        if isInFailoverLoop { watchProblems() }
    }

    private func faultsBefore(_ lineage: TimelineRecord, of kind: PrimaryFault.Kind) -> Int {
        guard let parent = lineage.parent.flatMap({ document?.lineage($0) }),
            let fault = peers.report(of: parent.member)?.report.primaryFault,
            fault.timeline == parent.timeline, fault.kind == kind.rawValue
        else { return 0 }
        return min(fault.count, Node.loopLength - 1)
    }

    private mutating func forgetFault() {
        guard health.primaryFault != nil, isOpen else { return }
        if isInFailoverLoop, let last = health.lastFaultAt, now - last < Node.probation {
            return
        }
        health.primaryRecovered()
    }
}

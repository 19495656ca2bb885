import Consensus

/// A fault of Postgres that a primary had, and that its successor may inherit with the data and the clients.
public struct PrimaryFault: Hashable, Codable, Sendable {
    enum Kind: String {
        case hang = "hang"
        case crash = "crash"
        /// The postmaster was killed or stopped by a signal. A series of these only raises the alarm.
        case signal = "signal"
    }

    /// A `Kind`, as text: a later release may know more of them.
    var kind: String
    /// The timeline that the primary wrote on.
    var timeline: Timeline
    /// How many primaries in a row had the fault, this one included.
    var count: Int
}

/// Ends failovers that cure nothing: the third primary in a row with the same fault keeps the role
/// (protocol: Health).
///
/// Each member reports the fault that it last had as primary. A successor continues the count of the member
/// whose timeline it continues.
extension Node {
    /// When this many primaries in a row have had the same fault, the last is not replaced for it.
    static let loopLength = 3
    /// A primary that works for this long has not inherited a fault, and has recovered from its own.
    static let probation = Duration.seconds(120)

    /// The current fault of the local primary. A hung disk does not count, as no successor inherits it.
    private var inheritableFault: PrimaryFault.Kind? {
        guard holdsPrimacy, !switchover.isRunning, requests.restart == nil else { return nil }
        if isAlive {
            if fence.report?.wasKilled == true { return .signal }
            guard hang != nil, storageHang == nil else { return nil }
            return postgres.report?.isSuspended == true ? .signal : .hang
        }
        guard leadership?.primary.diedAt != nil, let guardReport = fence.report else { return nil }
        return guardReport.hasCrashed ? .crash : guardReport.wasKilled ? .signal : nil
    }

    /// Whether this primary keeps the role despite its current fault.
    var breaksLoop: Bool {
        guard hasMetLoop, let kind = inheritableFault, kind != .signal else { return false }
        return health.primaryFault?.kind == kind.rawValue
    }

    var hasMetLoop: Bool {
        leadership?.primary.lastFaultAt != nil && health.primaryFault?.count ?? 0 >= Node.loopLength
    }

    /// For `status` and the alarm; nil while there is no loop.
    var loopAdvice: String? {
        guard hasMetLoop, let primaryFault = health.primaryFault else { return nil }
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

    /// Called before each decision.
    mutating func watchPrimaryFaults() {
        guard let startedAt = leadership?.startedAt, let lineage = view.lineage else { return }
        guard let kind = inheritableFault else { return forgetFault() }
        let isKnown = leadership?.primary.lastFaultAt != nil && health.primaryFault?.kind == kind.rawValue
        leadership?.primary.faultSeen(at: now)
        if isKnown { return }
        let isSuccessor = lineage.epoch == raft.term && now - startedAt < Node.probation
        let before = isSuccessor ? faultsBefore(lineage, of: kind) : 0
        health.primaryFailed(PrimaryFault(kind: kind.rawValue, timeline: lineage.timeline, count: before + 1))
        // The next decision may give up the role.
        if hasMetLoop { watchProblems() }
    }

    private func faultsBefore(_ lineage: Lineage, of kind: PrimaryFault.Kind) -> Int {
        guard let parent = lineage.parent.flatMap({ document?.lineage($0) }),
            let fault = report(of: parent.member)?.report.primaryFault,
            fault.timeline == parent.timeline, fault.kind == kind.rawValue
        else { return 0 }
        return min(fault.count, Node.loopLength - 1)
    }

    private mutating func forgetFault() {
        guard health.primaryFault != nil, isOpen else { return }
        if hasMetLoop, let last = leadership?.primary.lastFaultAt, now - last < Node.probation { return }
        health.primaryRecovered()
        leadership?.primary.faultOver()
    }
}

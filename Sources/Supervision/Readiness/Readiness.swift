import Consensus

/// What a member's proofs have found, the verdict on them, and when the member last tried to repair a fault
/// (protocol: Readiness).
struct Readiness: Sendable {
    /// How well a member would do as primary. A higher grade is always preferred.
    enum Grade: Comparable, Sendable {
        case barsClients, misreadsData, damaged
        /// See `PostgresReport.areCollationsUnchecked`. Only `Merit` has this grade, because it is no fault.
        case unchecked
        case notReady, ready

        init(_ faults: [ReadinessFault]?) {
            guard let faults, !faults.isEmpty else {
                self = .ready
                return
            }
            self =
                if faults.contains(where: { $0.barsClients == true }) {
                    .barsClients
                } else if faults.contains(where: \.misreadsData) {
                    .misreadsData
                } else {
                    faults.contains { $0.isOf(.checksums) } ? .damaged : .notReady
                }
        }
    }

    /// A fault must last this long before a restart: a package may be half installed.
    private static let restartDelay = Duration.seconds(2)
    /// The standbys try again when the primary reports a fault, and may then find that they have it too.
    private static let switchoverDelay = Duration.seconds(5)
    /// The least time between two attempts to repair. It doubles with each, since they may repair nothing.
    private static let backoff = Duration.seconds(10)...Duration.seconds(600)
    /// An attempt after so long a time counts as the first.
    private static let calmTime = Duration.seconds(1800)

    /// The last round on the running Postgres; nil before the first.
    private(set) var report: ReadinessReport?
    /// The last round's faults. Those that no restart repairs are kept while Postgres restarts. Nil until
    /// the probe has reported.
    private(set) var found: [ReadinessFault]?
    /// The last round's findings for the operator. They are kept while Postgres restarts.
    private(set) var remainingWork: [RemainingWork] = []
    /// Why the member is not ready: its own faults, and what the others have found of it.
    private(set) var verdict: [ReadinessFault] = []
    private(set) var changedAt: Instant?
    /// When Postgres last ended or was woken.
    private var interruptedAt: Instant?
    private var repairableSince: Instant?
    private var lastRepair: (at: Instant, wait: Duration)?

    var grade: Grade { Grade(verdict) }

    /// Whether a restart would repair something, and Postgres would come back from it.
    var isRepairable: Bool { Self.isRepairable(verdict) }

    static func isRepairable(_ verdict: [ReadinessFault]) -> Bool {
        verdict.contains { $0.restartRepairs == true } && !verdict.contains { $0.isOf(.start) }
    }

    /// The fault by which new clients are refused: all of them, or those that verify the certificate.
    var refusal: ReadinessFault? {
        verdict.first { $0.barsClients == true } ?? verdict.first { $0.isOf(.tls) }
    }

    func isProven(at now: Instant) -> Bool {
        report.map { now - $0.takenAt < ReadinessReport.validity } ?? false
    }

    /// Whether a restart, or for a primary a switchover, is due.
    func isRepairDue(asPrimary: Bool, at now: Instant) -> Bool {
        let delay = asPrimary ? Self.switchoverDelay : Self.restartDelay
        guard let repairableSince, now - repairableSince >= delay else { return false }
        return lastRepair.map { now - $0.at >= $0.wait } ?? true
    }

    /// A round that began before Postgres ended says nothing of the next one.
    mutating func reported(_ new: ReadinessReport) {
        if let interruptedAt, new.takenAt <= interruptedAt { return }
        (report, found, remainingWork) = (new, new.faults, new.remainingWork)
    }

    mutating func postgresDied(at now: Instant) {
        (report, interruptedAt, changedAt) = (nil, now, now)
        let hadOtherPrograms = found?.contains { $0.isOf(.programs) } == true
        found?.removeAll { $0.restartRepairs == true || hadOtherPrograms && $0.isOf(.libraries) }
    }

    mutating func postgresWoke(at now: Instant) { (interruptedAt, changedAt) = (now, now) }
    mutating func postgresConfigured(at now: Instant) { changedAt = now }

    mutating func judged(_ faults: [ReadinessFault], at now: Instant) {
        verdict = faults
        repairableSince = isRepairable || refusal != nil ? repairableSince ?? now : nil
    }

    mutating func repairBegan(at now: Instant) {
        let before = lastRepair.flatMap { now - $0.at < Self.calmTime ? $0.wait : nil }
        lastRepair = (now, before.map { min($0 * 2, Self.backoff.upperBound) } ?? Self.backoff.lowerBound)
    }
}

import Consensus

/// The readiness state of this member: the results of its readiness checks, the faults that count against it,
/// and the time of its last attempt to repair a fault. The checks test whether the member has everything that
/// it needs as a primary and as a standby (protocol: Readiness).
struct ReadinessState: Sendable {
    /// How suitable a member is to become the primary. The cases are ordered from worst to best, and a member
    /// with a higher grade is always preferred.
    enum ReadinessGrade: Comparable, Sendable {
        case barsClients, misreadsData, damaged
        /// The member's collations still need to be verified (see `PostgresReport.areCollationsUnchecked`).
        /// This is not a fault, so `init(_:)` never produces this grade. Only `CandidateRank`, which ranks
        /// the candidates for the primary role, assigns it.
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

    /// How long a fault must last before a standby's Postgres is restarted to repair it. The delay avoids a
    /// restart while a package is only half installed.
    private static let restartDelay = Duration.seconds(2)
    /// How long a fault must last before the primary switches over to repair it. The delay gives the standbys
    /// time to repeat their checks after the primary reports the fault, because they may have the same fault.
    private static let switchoverDelay = Duration.seconds(5)
    /// The shortest and the longest wait between two repair attempts. The wait doubles with each attempt,
    /// because the attempts may not be fixing anything.
    private static let backoff = Duration.seconds(10)...Duration.seconds(600)
    /// The time without a repair attempt after which the wait between attempts is reset to its minimum.
    private static let calmTime = Duration.seconds(1800)

    /// The result of the latest run of the readiness checks. It is nil until the checks have run against the
    /// current Postgres process.
    private(set) var report: ReadinessReport?
    /// The faults that the latest run of the checks found, or nil before the first run. While Postgres
    /// restarts, the faults that a restart does not repair are kept.
    private(set) var found: [ReadinessFault]?
    /// The tasks for the operator that the latest run of the checks found. They are kept while Postgres
    /// restarts.
    private(set) var remainingWork: [RemainingWork] = []
    /// The faults that make this member not ready. They include the faults that the member has found itself,
    /// and those that other members have found when connecting to it.
    private(set) var verdict: [ReadinessFault] = []
    private(set) var changedAt: Instant?
    /// The last time at which Postgres exited or was resumed after a suspension, or nil if neither has
    /// happened.
    private var interruptedAt: Instant?
    private var repairableSince: Instant?
    private var lastRepair: (at: Instant, wait: Duration)?

    var grade: ReadinessGrade { ReadinessGrade(verdict) }

    /// Whether a restart of Postgres would repair at least one fault, and no fault would keep Postgres from
    /// starting again.
    var isRepairable: Bool { Self.isRepairable(verdict) }

    static func isRepairable(_ verdict: [ReadinessFault]) -> Bool {
        verdict.contains { $0.restartRepairs == true } && !verdict.contains { $0.isOf(.start) }
    }

    /// The fault because of which new clients can't connect, or nil if there is none. The fault affects
    /// either all clients, or those that verify the server's TLS certificate.
    var refusal: ReadinessFault? {
        verdict.first { $0.barsClients == true } ?? verdict.first { $0.isOf(.tls) }
    }

    /// Returns whether the readiness checks have run recently enough for their result to be valid.
    func isProven(at now: Instant) -> Bool {
        report.map { now - $0.takenAt < ReadinessReport.validity } ?? false
    }

    /// Returns whether it is time to attempt a repair. A standby repairs a fault by restarting Postgres, and
    /// a primary by switching over.
    func isRepairDue(asPrimary: Bool, at now: Instant) -> Bool {
        let delay = asPrimary ? Self.switchoverDelay : Self.restartDelay
        guard let repairableSince, now - repairableSince >= delay else { return false }
        return lastRepair.map { now - $0.at >= $0.wait } ?? true
    }

    /// Stores the result of a run of the readiness checks. A run that began before Postgres last exited or
    /// was resumed is ignored, because its result says nothing about the Postgres that is running now.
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

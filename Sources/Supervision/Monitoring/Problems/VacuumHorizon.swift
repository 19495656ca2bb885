import Consensus

/// A measurement of how close the primary is to transaction ID or multixact ID wraparound, and of what holds
/// back vacuum.
public struct VacuumHorizon: Hashable, Sendable {
    /// Something that holds back the xmin horizon, such as a replication slot, and so keeps vacuum from
    /// removing and freezing rows.
    public struct XminHolder: Hashable, Sendable {
        /// A description of the holder, worded so that it can be the subject of a sentence in a message.
        var name: String
        var remedy: String
        /// The number of transactions for which the holder has held back vacuum.
        var age: Int64
        /// The slot's name if the holder is an inactive replication slot, and nil otherwise.
        var idleSlot: String?

        public init(name: String, remedy: String, age: Int64, idleSlot: String?) {
            (self.name, self.remedy, self.age, self.idleSlot) = (name, remedy, age, idleSlot)
        }
    }

    /// The age of the oldest unfrozen transaction ID, or of the oldest unfrozen multixact ID.
    public struct WraparoundAge: Hashable, Sendable {
        public var value: Int64
        /// The age at which autovacuum forces a freeze, according to the Postgres settings.
        var freezeAt: Int64

        public init(_ value: Int64, freezeAt: Int64) { (self.value, self.freezeAt) = (value, freezeAt) }

        /// The number of IDs that remain before Postgres refuses writes. Postgres does so three million IDs
        /// before the wraparound (see varsup.c and multixact.c in its source).
        var left: Int64 { max(0, Int64(Int32.max) - 3_000_000 - value) }
        var isDangerous: Bool { value > min(max(1_000_000_000, freezeAt + freezeAt / 5), 2_050_000_000) }
    }

    public var transactions: WraparoundAge
    var multixacts: WraparoundAge
    /// Everything that holds back vacuum, sorted with the oldest holder first.
    var holders: [XminHolder]

    public init(transactions: WraparoundAge, multixacts: WraparoundAge, holders: [XminHolder]) {
        (self.transactions, self.multixacts, self.holders) = (transactions, multixacts, holders)
    }

    /// The holders that are older than autovacuum's freeze limit, and older than 200 million transactions.
    /// While such a holder exists, autovacuum can't bring the age of the tables below that limit.
    private var blockers: [XminHolder] { holders.filter { $0.age > max(transactions.freezeAt, 200_000_000) } }

    /// Returns the problems about wraparound and about whatever holds back vacuum.
    ///
    /// - Parameter absentees: The members that are not streaming from the primary, each with the name of its
    ///   replication slot.
    func problems(absentees: [(slot: String, member: String)]) -> [Problem] {
        let held = holders.compactMap { holder -> Problem? in
            let member = absentees.first { $0.slot == holder.idleSlot }?.member
            guard member != nil || blockers.contains(holder) else { return nil }
            var problem = Problem.alarm(
                .vacuumHeld, part: holder.idleSlot ?? holder.name,
                "\(holder.name) has held back vacuum on the primary for \(holder.age) transactions",
                remedy: member.map {
                    "bring \($0) back; if it is gone for good: matriarch member remove \($0)"
                } ?? holder.remedy)
            problem.absentees = member.map { [$0] }
            if !blockers.contains(holder) { (problem.severity, problem.delay) = (.warning, nil) }
            return problem
        }
        let (sort, age) =
            transactions.isDangerous ? ("transaction", transactions) : ("multixact", multixacts)
        guard age.isDangerous else { return held }
        let blocker = held.first { $0.severity == .alarm }
        let state =
            age.left == 0
            ? "Postgres refuses writes to prevent \(sort) ID wraparound"
            : "\(age.left) \(sort) IDs are left until wraparound protection stops writes"
        // The remedy advises a plain VACUUM, because VACUUM FREEZE would take longer. Databases that accept
        // no connections are left to autovacuum.
        let vacuum = "run VACUUM in each database (`matriarch connect`), without FULL or FREEZE"
        let remedy = blocker.map { "\($0.remedy); then \(vacuum)" } ?? vacuum
        return [.alarm(.wraparound, state, remedy: remedy)] + held
    }
}

extension Node {
    /// The latest wraparound measurement of the local primary. It is nil if this member is not the primary,
    /// or if nothing has been measured since the primary began to accept clients.
    var vacuumHorizon: VacuumHorizon? {
        guard let sample = health.sample, let opened = leadership?.primary.openedAt, sample.takenAt >= opened
        else { return nil }
        return sample.horizon
    }

    var vacuumProblems: [Problem] {
        guard let vacuumHorizon, let document else { return [] }
        let absent = document.members.filter { member in
            member.id != me
                && !(isReachable(member.id) && peers.report(of: member.id)?.report.serving == true)
        }
        return vacuumHorizon.problems(absentees: absent.map { ($0.slotName, $0.id.name) })
    }
}

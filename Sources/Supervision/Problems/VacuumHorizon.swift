import Consensus

/// How near the primary is to transaction ID wraparound, and what holds vacuum back.
public struct VacuumHorizon: Hashable, Sendable {
    /// Something that keeps vacuum from removing and freezing rows.
    public struct Holder: Hashable, Sendable {
        /// As the subject of a sentence.
        var name: String
        var remedy: String
        /// In transactions.
        var age: Int64
        /// Its name, if it is a replication slot that nothing streams from.
        var idleSlot: String?

        public init(name: String, remedy: String, age: Int64, idleSlot: String?) {
            (self.name, self.remedy, self.age, self.idleSlot) = (name, remedy, age, idleSlot)
        }
    }

    /// The age of the oldest unfrozen ID of one sort.
    public struct Age: Hashable, Sendable {
        public var value: Int64
        /// The setting at which autovacuum freezes.
        var freezeAt: Int64

        public init(_ value: Int64, freezeAt: Int64) { (self.value, self.freezeAt) = (value, freezeAt) }

        /// Postgres stops three million IDs before the wraparound (varsup.c, multixact.c).
        var left: Int64 { max(0, Int64(Int32.max) - 3_000_000 - value) }
        var isDangerous: Bool { value > min(max(1_000_000_000, freezeAt + freezeAt / 5), 2_050_000_000) }
    }

    public var transactions: Age
    var multixacts: Age
    /// The oldest first.
    var holders: [Holder]

    public init(transactions: Age, multixacts: Age, holders: [Holder]) {
        (self.transactions, self.multixacts, self.holders) = (transactions, multixacts, holders)
    }

    /// Autovacuum can't bring the tables below its own limit while there is one.
    private var blockers: [Holder] { holders.filter { $0.age > max(transactions.freezeAt, 200_000_000) } }

    /// - Parameter absentees: the members that do not stream, by the names of their slots.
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
        // FREEZE would take longer, and autovacuum sees to the databases that take no connections.
        let vacuum = "run VACUUM in each database (`matriarch connect`), without FULL or FREEZE"
        let remedy = blocker.map { "\($0.remedy); then \(vacuum)" } ?? vacuum
        return [.alarm(.wraparound, state, remedy: remedy)] + held
    }
}

extension Node {
    /// The last sample of the local primary, since it opened.
    var vacuumHorizon: VacuumHorizon? {
        guard let sample = health.sample, let opened = leadership?.primary.openedAt, sample.takenAt >= opened
        else { return nil }
        return sample.horizon
    }

    var vacuumProblems: [Problem] {
        guard let vacuumHorizon, let document else { return [] }
        let absent = document.members.filter { member in
            member.id != me && !(isReachable(member.id) && report(of: member.id)?.report.serving == true)
        }
        return vacuumHorizon.problems(absentees: absent.map { ($0.slotName, $0.id.name) })
    }
}

public import Consensus
import Supervision

/// What a machine's readiness probe would find. The model's clients get in all the same: the faults steer the
/// choice of a primary, restarts and switchovers, and the checkers judge those.
public enum Unreadiness: CaseIterable, Sendable {
    case replacedPrograms, lostSharedMemory, unloadableRules, brokenSettings, otherCollations

    var fault: ReadinessFault {
        switch self {
        case .replacedPrograms: ReadinessFault(.programs, "\(self)", remedy: "", restartRepairs: true)
        case .lostSharedMemory:
            ReadinessFault(.login, "\(self)", remedy: "", barsClients: true, restartRepairs: true)
        case .unloadableRules: ReadinessFault(.rules, "\(self)", remedy: "", barsClients: true)
        case .otherCollations: ReadinessFault(.collations, "\(self)", remedy: "")
        case .brokenSettings: ReadinessFault(.start, "\(self)", remedy: "")
        }
    }
}

/// Reports as the product's probe does: after each change, and otherwise seldom.
struct ReadinessModel {
    private var last: (plan: ReadinessPlan, faults: [Unreadiness], at: Instant)?

    mutating func look(_ plan: ReadinessPlan?, at machine: Machine) -> ReadinessReport? {
        guard let plan, machine.postgres.server != nil else { return nil }
        if let last, last.plan == plan, last.faults == machine.unreadiness,
            machine.now - last.at < ReadinessReport.interval
        {
            return nil
        }
        last = (plan, machine.unreadiness, machine.now)
        var report = ReadinessReport(takenAt: machine.now)
        report.faults = machine.unreadiness.map(\.fault)
        if machine.world.options.hasUnloggedRows { report.unloggedLosses = ["it empties carts"] }
        return report
    }
}

extension Faults {
    func makeUnready() {
        let machine = victim()
        guard let kind = Unreadiness.allCases.randomElement(using: &world.random) else { return }
        world.note(machine, "fault: \(kind)")
        machine.unreadiness.append(kind)
        later(spell() * 4) { machine.unreadiness.removeAll { $0 == kind } }
    }
}

extension Cluster {
    /// Needs `Options.provesReadiness`.
    public func makeUnready(_ member: MemberID, by kind: Unreadiness) {
        machine(member).unreadiness.append(kind)
    }

    public func isUnready(_ member: MemberID) -> Bool { !machine(member).unreadiness.isEmpty }
}

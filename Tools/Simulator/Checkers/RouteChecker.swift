import Consensus
import Supervision

/// I6, I31: port 5432 of every node leads to the primary of the newest committed document, or for a lease yet
/// to the one before it; and a write through it reaches only a primary on an open lineage, with its guard's
/// deadline ahead.
struct RouteChecker: Checker {
    let name = "I6 I31 port 5432"
    let sights: [Sight] = [.commit, .session, .write]
    private var primary: MemberID?
    /// When each former primary was replaced.
    private var replaced: [MemberID: WorldTime] = [:]
    /// In which generation each agent is, and since when.
    private var generations: [MemberID: (generation: Generation, since: WorldTime)] = [:]

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        switch seen {
        case .persisting(let machine, let state):
            let generation = Generation(of: state.hard.term)
            if generations[machine.id]?.generation != generation {
                generations[machine.id] = (generation, world.now)
            }
            let now = world.newestCommitted?.document.primary?.member
            guard now != primary else { return nil }
            if let primary { replaced[primary] = world.now }
            primary = now
            return nil
        case .connected(let entry, let target): return connected(entry, target, world)
        case .committed(let machine, true): return committed(machine, world)
        default: return nil
        }
    }

    private func connected(_ entry: Machine, _ target: Machine, _ world: World) -> String? {
        if target.id == primary || entry.hasWrongClock || target.hasWrongClock { return nil }
        if world.isLeftBehind(entry) || world.isLeftBehind(target) { return nil }
        guard let end = replaced[target.id] else {
            return "\(entry.id) connects clients to \(target.id), which never was primary"
        }
        // The old primary's last message may have been long under way, or have waited for a stopped
        // process; and a member that was left behind followed another primary until it heard so.
        let heard = max(end, entry.agent.process.continuedAt, generations[entry.id]?.since ?? .zero)
        let limit = world.options.lease * 2 + lateness(world)
        guard world.now - heard > limit else { return nil }
        return "\(entry.id) connects clients to \(target.id), which was replaced at \(end)"
    }

    private func lateness(_ world: World) -> Duration {
        [world.options.weather, world.network.weather].map { weather in
            weather.delayed > 0 || weather.duplication > 0 ? weather.lateness : .zero
        }.max() ?? .zero
    }

    private func committed(_ machine: Machine, _ world: World) -> String? {
        if machine.isExcused || world.isLeftBehind(machine) { return nil }
        guard let document = world.newestCommitted?.document, document.primary?.member == machine.id else {
            return "\(machine.id) takes a write and no committed document names it"
        }
        guard document.hasOpenPrimary else {
            return "\(machine.id) takes a write on a lineage that is not open"
        }
        // The guard has until the end of its margin to finish the killing.
        let margin = Timings(lease: document.lease).killMargin
        guard machine.guardian.epoch != nil, machine.now < machine.guardian.deadline + margin else {
            return "\(machine.id) takes a write after its guard's deadline"
        }
        return nil
    }
}

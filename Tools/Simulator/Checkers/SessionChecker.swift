import Consensus
import Supervision

/// I37: a move of sessions delays clients only while they are held anyway, and for `drain_timeout` at most.
struct SessionChecker: Checker {
    let name = "I37 sessions"
    let sights: [Sight] = [.order]
    /// For each primary in a move: its agent's life, the first hold, and whether it has drained.
    private var moves: [Int: (life: Int, heldAt: Instant?, isDrained: Bool)] = [:]

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        switch seen {
        case .ordered(let machine, .clients(let step)):
            if case .drain = step { moves[machine.index]?.isDrained = true }
            guard step == .endIdle, world.newestCommitted?.document.keepsSessions == true,
                machine.agent.node?.isPreparingDemotion != true
            else { return nil }
            return "\(machine.id) ends idle sessions that are kept"
        case .orderedProxies(let machine, let order): return judge(order, of: machine)
        default: return nil
        }
    }

    private mutating func judge(_ order: SessionMoveCommand, of machine: Machine) -> String? {
        guard let node = machine.agent.node else { return nil }
        if case .survey = order.step {
            moves[machine.index] = (machine.agent.process.life, nil, false)
            return nil
        }
        guard let move = moves[machine.index], move.life == machine.agent.process.life else {
            return "\(machine.id) holds sessions that it has not had read"
        }
        if node.servedEpoch != nil { return "\(machine.id) holds sessions while it lets new clients in" }
        if case .seal = order.step {
            return move.isDrained ? nil : "\(machine.id) seals its listeners while clients may commit"
        }
        let first = move.heldAt ?? machine.now
        moves[machine.index]?.heldAt = first
        let isLate =
            order.timeout > .zero && machine.now + order.timeout > first + machine.settings.drainTimeout
        return order.step == .hold && isLate ? "\(machine.id) holds sessions beyond drain_timeout" : nil
    }
}

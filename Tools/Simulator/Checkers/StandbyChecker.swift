import Consensus
import Supervision

/// I14, I15: what is written on a standby that somebody promotes waits for a name that nobody bears; and
/// only a standby with valid data streams under the name that acknowledges commits, once its WAL is known to
/// connect with the primary's timeline.
struct StandbyChecker: Checker {
    let name = "I14 I15 standbys"
    let sights: [Sight] = [.synchronous, .history]

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        switch seen {
        case .ruleChanged(let machine):
            guard let server = machine.postgres.server, machine.postgres.isInRecovery, !machine.isSource,
                server.rule != .placeholder
            else { return nil }
            return "\(machine.id) is a standby, and promoted by hand it would acknowledge writes"
        case .streamBegan(let machine, let upstream):
            guard let name = machine.postgres.server?.receiver?.name, name.hasPrefix("matriarch:") else {
                return nil
            }
            if machine.postgres.server?.hasGap == true, counts(name, at: upstream) {
                return
                    "\(machine.id) acknowledges as \(name), with a gap after \(machine.postgres.position)"
            }
            // Data that a new clone will replace is intact until its Postgres is stopped.
            if [.valid, .cloning].contains(machine.agent.durable.data.state) { return nil }
            // A member that has just learned of another history needs a moment to stop its walreceiver.
            if machine.agent.durable.data.unproven == .valid, !counts(name, at: upstream) { return nil }
            return "\(machine.id) acknowledges commits as \(name), and its data is "
                + "\(machine.agent.durable.data.state)"
        default: return nil
        }
    }

    private func counts(_ name: String, at upstream: Machine) -> Bool {
        guard case .any(_, let names)? = upstream.postgres.server?.rule else { return false }
        return names.contains(name)
    }
}

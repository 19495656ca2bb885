import Consensus
import Supervision

/// A primary that runs on while a copy of its machine has taken its place. Its standbys' streams are taken to
/// last until their machines boot or their gates close.
struct Original {
    let generation: Generation
    private let until: WorldTime
    private let acknowledgesAlone: Bool
    private let standbys: [(index: Int, life: Int)]

    init(_ machine: Machine) {
        generation = machine.generation
        until = machine.clock.moment(of: machine.guardian.deadline)
        acknowledgesAlone = machine.postgres.waitsForNoStandby
        standbys = machine.world.machines.filter { $0.postgres.server?.receiver?.source == machine.index }
            .map { ($0.index, $0.hardware.life) }
    }

    func mightAcknowledge(in world: World) -> Bool {
        guard world.now < until else { return false }
        return acknowledgesAlone
            || standbys.contains { index, life in
                let standby = world.network.machines[index]
                return standby.hardware.life == life && standby.postgres.server?.isGateOpen == true
                    && standby.postgres.server?.receiver == nil && !standby.postgres.canAcknowledge
            }
    }
}

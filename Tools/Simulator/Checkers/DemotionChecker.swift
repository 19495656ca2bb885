import Consensus
import Supervision

/// I38: the other site may be promoted at any moment after a demotion, so no member that knows of it makes a
/// primary.
struct DemotionChecker: Checker {
    let name = "I38 demotion"
    let sights: [Sight] = [.order, .arming]

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        switch seen {
        case .ordered(let machine, .promote), .ordered(let machine, .startPrimary):
            guard machine.agent.node?.document?.refusesWrites == true else { return nil }
            return "\(machine.id) makes a primary in a demoted cluster"
        case .arming(let machine, let epoch, _):
            // A renewal may cross the end of the primary. The guard refuses an epoch that it has disarmed.
            guard machine.agent.node?.document?.refusesWrites == true, machine.guardian.newestEpoch != epoch
            else { return nil }
            return "\(machine.id) arms for term \(epoch) in a demoted cluster"
        default: return nil
        }
    }
}

import Consensus
import Supervision

/// I32: a rotation locks no member out. Were all agents to restart with what they have on disk, any two
/// members that kept their state would accept each other's secret. A member that is being removed has
/// no claim to that.
struct SecretChecker: Checker {
    let name = "I32 secret"
    let sights: [Sight] = [.write]

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        guard world.hasRotatedSecret, case .persisted(let machine, _, let state) = seen,
            let document = world.newestCommitted?.document
        else { return nil }
        func counts(_ one: Machine) -> Bool {
            !one.needsSecretFile(document) && document.member(one.id)?.isLeaving == false
        }
        guard counts(machine) else { return nil }
        let own = LinkKeys(of: machine, state.hard)
        for peer in world.machines where peer !== machine && counts(peer) {
            let theirs = LinkKeys(of: peer, peer.agent.durable.hard)
            if own.meets(theirs, own: state.instance, theirs: peer.agent.durable.instance) { continue }
            return
                "\(machine.id) has '\(own.current)' and locks out \(peer.id), which has '\(theirs.current)'"
        }
        return nil
    }
}

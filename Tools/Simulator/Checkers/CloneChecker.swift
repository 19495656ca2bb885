import Consensus
import Supervision

/// I41: nothing that a clone says changes the state of the originals, so no clone makes them unavailable.
struct CloneChecker: Checker {
    static let name = "I41 clones"
    var name: String { Self.name }
    let sights: [Sight] = [.message, .write, .event]

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        guard !world.neighbours.isEmpty, !world.options.hasSecondSite else { return nil }
        switch seen {
        case .recorded(let machine, let event) where event.isOf(.rolledBack):
            return "\(machine.id) is fenced as restored to an older state, and was not restored"
        case .sent(let machine, let letter, let peer) where peer.world !== world:
            switch letter.body {
            case .consensus(.appendAnswer), .consensus(.voteAnswer):
                return "\(machine.id) takes the clone \(peer.label) for a leader or a candidate"
            case .consensus(.append): return "\(machine.id) takes the clone \(peer.label) for a member"
            default: return nil
            }
        case .persisting(let machine, let state):
            let clone = world.neighbours.flatMap(\.machines).first { clone in
                state.witnesses.contains { $0.nonce == clone.agent.nonce }
                    || state.hard.accepted?.document.member(clone.id)?.address == clone.address
            }
            return clone.map { "\(machine.id) stores what the clone \($0.label) has said" }
        default: return nil
        }
    }
}

import Consensus
import Supervision

/// I25: while the committed document says paused, nobody sets a timeline aside and nobody is promoted but the
/// one who was the last primary.
struct PauseChecker: Checker {
    let name = "I25 pause"
    let sights: [Sight] = [.write, .order]

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        switch seen {
        case .persisting(let machine, let state):
            guard let document = state.hard.accepted?.document, document.pause != nil,
                let lineage = document.currentLineage, lineage.status == .reserved,
                lineage.member != document.lastPrimary
            else { return nil }
            return "\(machine.id) has a timeline set aside for \(lineage.member) in a paused cluster"
        case .ordered(let machine, .promote):
            guard let document = machine.agent.node?.document, document.pause != nil,
                document.lastPrimary != machine.id
            else { return nil }
            return "\(machine.id) is promoted while paused"
        default: return nil
        }
    }
}

extension ClusterDocument {
    /// The member that was primary last, by the lineages alone.
    fileprivate var lastPrimary: MemberID? { lineages.last { $0.status == .open }?.member }
}

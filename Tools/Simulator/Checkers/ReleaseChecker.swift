import Consensus
import Supervision

/// I34: once a release is committed, the member that it names may run as a plain primary at any moment, so
/// no other member ever becomes one.
struct ReleaseChecker: Checker {
    let name = "I34 release"
    let sights: [Sight] = [.write, .order]
    private var primary: MemberID?

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        if primary == nil, let document = world.newestCommitted?.document, document.isReleased {
            primary = document.primary?.member
        }
        guard let primary else { return nil }
        switch seen {
        case .persisting(let machine, let state):
            guard let document = state.hard.committed?.document, document.isReleased,
                document.primary?.member != primary
            else { return nil }
            return "\(machine.id) would leave another primary than \(primary)"
        case .ordered(let machine, .promote): return "\(machine.id) is promoted after the release"
        case .ordered(let machine, .startPrimary) where machine.id != primary:
            return "\(machine.id) starts as primary after the release"
        default: return nil
        }
    }
}

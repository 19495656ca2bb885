import Consensus
import Supervision

/// I36: only a primary whose commits wait for a standby is suspended. It is woken only for a term of the same
/// generation that has committed it as the primary, with no timeline reserved since its own.
struct SuspensionChecker: Checker {
    let name = "I36 suspension"
    let sights: [Sight] = [.arming]
    private var suspendedIn: [MemberID: Term] = [:]

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        switch seen {
        case .suspended(let machine):
            suspendedIn[machine.id] = machine.guardian.epoch
            // A guard that stood still has not read what its agent asked meanwhile.
            if machine.isExcused || machine.postgres.isWritable && !machine.postgres.waitsForNoStandby {
                return nil
            }
            return "\(machine.id) is suspended, and is no primary that waits for a standby"
        case .woken(let machine, let epoch):
            guard Generation(of: epoch) == Generation(of: suspendedIn[machine.id] ?? 0) else {
                return "\(machine.id) is woken in another generation"
            }
            if machine.isExcused || world.isLeftBehind(machine) { return nil }
            let primary = world.newestCommitted?.document.primary
            guard primary?.member == machine.id, primary?.epoch ?? 0 >= epoch,
                primary?.timeline == machine.postgres.position.timeline
            else { return "\(machine.id) is woken, and term \(epoch) has not confirmed it" }
            return nil
        default: return nil
        }
    }
}

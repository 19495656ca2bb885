import Consensus
import Supervision

/// I2, I21: what is committed is on a majority's disks, is the same everywhere, and is never lost to a later
/// leader; and the voters change by one step at a time, through both sets together.
struct RegisterChecker: Checker {
    let name = "I2 I21 register"
    let sights: [Sight] = [.message, .write]
    private var documents: [Version: ClusterDocument] = [:]
    private var newestCommitted = Version.none
    private var newestLeader: Term = 0

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        switch seen {
        case .persisting(let machine, let state):
            if let complaint = compare(state.hard.accepted, at: machine) { return complaint }
            if let complaint = judgeVoters(state.hard.accepted, of: machine, world) { return complaint }
            return committed(state.hard.committed, at: machine, world)
        case .sent(let machine, let envelope, _):
            guard case .consensus(.append(let append)) = envelope.body, append.term > newestLeader else {
                return nil
            }
            // A member left behind goes by its own register until it hears of the later generation.
            if Generation(of: append.term) < Generation(of: newestCommitted.term) { return nil }
            newestLeader = append.term
            guard append.version >= newestCommitted else {
                return "\(machine.id) leads term \(append.term) from \(append.version), "
                    + "and \(newestCommitted) was committed"
            }
            return nil
        default: return nil
        }
    }

    private func judgeVoters(
        _ entry: Entry<ClusterDocument>?, of machine: Machine, _ world: World
    ) -> String? {
        guard machine.agent.node?.isLeader == true, let entry, let before = world.newestCommitted,
            entry.version > before.version, entry.document.voters != before.document.voters,
            // A majority that was given up is asked by nobody.
            Generation(of: entry.version.term) == Generation(of: before.version.term)
        else { return nil }
        let (old, new) = (before.document.voters, entry.document.voters)
        let isStep =
            old.isJoint
            ? !new.isJoint && (new.current == old.current || new.current == old.next)
            : new.isJoint && new.current == old.current
        return isStep ? nil : "\(machine.id) changes the voters from \(old) to \(new) in one step"
    }

    private mutating func compare(_ entry: Entry<ClusterDocument>?, at machine: Machine) -> String? {
        guard let entry else { return nil }
        guard let known = documents[entry.version] else {
            documents[entry.version] = entry.document
            return nil
        }
        return known == entry.document ? nil : "\(machine.id) has another document \(entry.version)"
    }

    private mutating func committed(
        _ entry: Entry<ClusterDocument>?, at machine: Machine, _ world: World
    ) -> String? {
        if let complaint = compare(entry, at: machine) { return complaint }
        guard let entry, entry.version > newestCommitted else { return nil }
        newestCommitted = entry.version
        // The first document needs no majority: all initial members agreed to it before.
        if entry.version.term == 0 { return nil }
        let holds = entry.document.voters.isMajority { voter in
            guard let other = world.machine(voter) else { return false }
            return other.agent.durable.hard.acceptedVersion >= entry.version
        }
        return holds ? nil : "\(machine.id) takes \(entry.version) for committed without a majority's disks"
    }
}

import Consensus
import Supervision

/// I28: a cluster is bootstrapped once, and opens one database, which only major upgrades replace.
struct FoundingChecker: Checker {
    let name = "I28 founding"
    let sights: [Sight] = [.write]
    private var cluster: String?
    private var system: UInt64?

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        guard case .persisting(let machine, let state) = seen, let document = state.hard.committed?.document
        else {
            return nil
        }
        if let cluster, cluster != document.clusterID {
            return "\(machine.id) belongs to cluster \(document.clusterID), and \(cluster) was founded before"
        }
        cluster = document.clusterID
        guard let opened = document.systemIdentifier else { return nil }
        let first = document.upgrade?.systems.first ?? opened
        if let system, system != first { return "a second database \(first) was opened after \(system)" }
        system = first
        return nil
    }
}

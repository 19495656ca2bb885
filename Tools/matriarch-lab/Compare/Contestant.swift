import Lab

/// Three members of one cluster under somebody's high availability, for faults to be injected into.
protocol Contestant {
    /// The members' own Postgres, no proxy of anybody's between.
    var endpoints: [Endpoint] { get }
    /// Where applications write. Without a proxy they try all members at once, which no driver beats.
    var entrances: [Endpoint] { get }
    /// The members' machines come first, then those that the product needs beside them.
    var machineCount: Int { get }
    /// The product itself would fail over to either standby.
    func isReady(primary: Int) -> Bool
    func losePower(_ machine: Int) throws
    func returnPower(_ machine: Int) throws
    func isolate(_ machine: Int) throws
    func heal(_ machine: Int) throws
    func killPostmaster(_ member: Int) throws
    func suffer(_ stall: Stall, for length: Duration, primary: Int) throws
    /// As its manual has it.
    func switchOver(from member: Int) throws
    /// The end of each member's log.
    var lastWords: String { get }
}

/// Matriarch, with the settings that a new cluster has.
final class ClusterContestant: Contestant {
    let cluster: Cluster
    var endpoints: [Endpoint] { cluster.databaseEndpoints }
    var entrances: [Endpoint] { cluster.entrances }
    var machineCount: Int { cluster.nodes.count }

    init() throws {
        cluster = try Cluster(Cluster.Options())
        try cluster.start()
    }

    func isReady(primary: Int) -> Bool {
        (try? cluster.nodes[primary].view()).map(cluster.bearsALoss.holds) == true
    }
    func losePower(_ machine: Int) throws { try cluster.nodes[machine].losePower() }
    func returnPower(_ machine: Int) throws { try cluster.nodes[machine].returnPower() }
    func isolate(_ machine: Int) throws { try cluster.nodes[machine].cut(.everything) }
    func heal(_ machine: Int) throws { try cluster.nodes[machine].heal() }
    func killPostmaster(_ member: Int) throws { try cluster.nodes[member].kill(.postmaster) }

    func suffer(_ stall: Stall, for length: Duration, primary: Int) throws {
        try cluster.suffer(stall, for: length, primary: cluster.nodes[primary])
    }

    func switchOver(from member: Int) throws {
        let outcome = try cluster.nodes[member].command("switchover", within: .seconds(900))
        if outcome.status != 0 { throw LabError("matriarch switchover: \(outcome.error)") }
    }

    var lastWords: String { cluster.nodes.map { "--- \($0.name)\n\($0.logTail())" }.joined(separator: "\n") }
}

extension Contestant where Self: Rival {
    var entrances: [Endpoint] { endpoints }
    var machineCount: Int { machines.all.count }
    func losePower(_ machine: Int) throws { try machines.all[machine].losePower() }
    func returnPower(_ machine: Int) throws { try machines.all[machine].returnPower() }
    func isolate(_ machine: Int) throws { try machines.all[machine].isolate() }
    func heal(_ machine: Int) throws { try machines.all[machine].heal() }
    func killPostmaster(_ member: Int) throws { try machines.all[member].killPostmaster() }
}

extension PatroniCluster: Contestant {}
extension AutoFailoverCluster: Contestant {}

extension RepmgrCluster: Contestant {
    /// repmgr fails over to any standby that is attached.
    func isReady(primary: Int) -> Bool { true }
}

import Lab

/// Three members of one cluster under somebody's high availability, to be struck by faults.
protocol Contestant {
    /// The members' own Postgres, no proxy of anybody's between.
    var doors: [Door] { get }
    func losePower(_ member: Int) throws
    func returnPower(_ member: Int) throws
    func isolate(_ member: Int) throws
    func heal(_ member: Int) throws
    func killPostmaster(_ member: Int) throws
    /// The program that decides.
    func killAgent(_ member: Int) throws
    func startAgent(_ member: Int) throws
    /// As its manual has it.
    func switchOver(from member: Int) throws
    /// The end of each member's log.
    var lastWords: String { get }
}

/// Matriarch, with the settings that a new cluster has unless others are given.
final class HerdContestant: Contestant {
    private let herd: Herd
    var doors: [Door] { herd.databaseDoors }

    init(_ settings: [String: String] = [:]) throws {
        herd = try Herd(Herd.Options(settings: settings))
        try herd.start()
        try herd.until(herd.isWhole, within: .seconds(90))
    }

    deinit { try? herd.destroy() }

    func losePower(_ member: Int) throws { try herd.nodes[member].losePower() }
    func returnPower(_ member: Int) throws { try herd.nodes[member].returnPower() }
    func isolate(_ member: Int) throws { try herd.nodes[member].cut(.everything) }
    func heal(_ member: Int) throws { try herd.nodes[member].heal() }
    func killPostmaster(_ member: Int) throws { try herd.nodes[member].kill(.postmaster) }
    func killAgent(_ member: Int) throws { try herd.nodes[member].kill(.agent) }
    func startAgent(_ member: Int) throws { try herd.nodes[member].start() }

    func switchOver(from member: Int) throws {
        let outcome = try herd.nodes[member].command("switchover")
        if outcome.status != 0 { throw LabError("matriarch switchover: \(outcome.error)") }
    }

    var lastWords: String { herd.nodes.map { "--- \($0.name)\n\($0.logTail())" }.joined(separator: "\n") }
}

extension Contestant where Self: Rival {
    func losePower(_ member: Int) throws { try machines.all[member].losePower() }
    func returnPower(_ member: Int) throws { try machines.all[member].returnPower() }
    func isolate(_ member: Int) throws { try machines.all[member].isolate() }
    func heal(_ member: Int) throws { try machines.all[member].heal() }
    func killPostmaster(_ member: Int) throws { try machines.all[member].killPostmaster() }
    func killAgent(_ member: Int) throws { try machines.all[member].killService(agent) }
    func startAgent(_ member: Int) throws { try machines.all[member].startService(agent) }
}

extension PatroniCluster: Contestant {}
extension RepmgrCluster: Contestant {}

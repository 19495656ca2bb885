import Consensus
import Supervision
import TestSupport

@testable import Simulator

/// The simulator's servers, without agents: orders and time are the test's.
final class ModelStage: Stage {
    let world: World

    /// - Parameter hasSmallSegments: whether a segment has 1 MB.
    init(hasSmallSegments: Bool = false) {
        var options = Options.calm(3)
        if hasSmallSegments { options.writeBytes = 128 << 10 }
        (options.writers, options.probeInterval) = (0, .seconds(1_000_000))
        world = World(seed: 1, options: options, checkers: [])
        for machine in world.machines {
            machine.hardware.start()
            machine.guardian.start()
            machine.agent.process.start()
        }
    }

    func server(_ name: String) throws -> any Server {
        guard let machine = world.machine(MemberID(name)) else {
            throw ScriptError(place: name, problem: "there is no such machine")
        }
        return ModelServer(machine)
    }

    func wait(for what: String, until condition: () throws -> Bool) throws {
        let end = world.now + .seconds(60)
        while try !condition() {
            guard world.now < end else {
                throw ScriptError(place: "model", problem: "did not happen: \(what)")
            }
            world.run(until: world.now + .milliseconds(10))
        }
    }
}

final class ModelServer: Server {
    let machine: Machine
    /// All of the WAL, while the end of its last record is not flushed.
    var unflushed: Log?
    private let lane: OrderLane
    private let outcomes = Outcomes()
    private var epoch: Term = 0
    private var jobs: JobID = 0
    private var told: [Int] = []

    private final class Outcomes { var newest: PostgresOutcome? }

    init(_ machine: Machine) {
        self.machine = machine
        lane = OrderLane(machine) { [outcomes] _, outcome in outcomes.newest = outcome }
    }

    var member: Member { machine.settings.member }
    var report: PostgresReport { machine.postgres.report() }

    func carryOut(_ order: PostgresOperation) -> PostgresOutcome.Result {
        jobs += 1
        outcomes.newest = nil
        lane.give(order, as: jobs)
        machine.world.run(until: machine.world.now + .seconds(120)) { outcomes.newest != nil }
        return outcomes.newest?.result ?? .failed("it never ended")
    }

    func arm() {
        epoch += 1
        machine.guardian.handle(.arm(epoch: epoch, deadline: machine.now + .seconds(100_000)))
    }

    func kill() {
        machine.guardian.handle(.kill(reason: "asked"))
        machine.world.run(until: machine.world.now + .seconds(60)) { !machine.postgres.isAlive }
    }

    func write(_ number: Int) {
        machine.postgres.commit(bytes: 100, write: number) { [self] in told.append(number) }
    }

    func fate(of number: Int) -> Fate? {
        if told.contains(number) { return .told }
        guard let server = machine.postgres.server else { return .unknown }
        return server.waiters.isEmpty ? nil : .waits
    }

    func cancelWaiting() {
        let waiters = machine.postgres.server?.waiters ?? []
        machine.postgres.server?.waiters = []
        for waiter in waiters { waiter.done() }
    }

    func numbers() -> [Int] {
        guard let log = machine.postgres.directory?.log else { return [] }
        let wal = machine.world.wal
        return wal.history(of: log).flatMap { part in
            wal.branches[part.branch].writes.filter { $0.end <= part.end }.map(\.write)
        }.sorted()
    }
}

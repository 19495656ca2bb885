import Consensus
import Supervision

/// One run of one seed: a swarm of troubles, then quiet, then everything must come right.
public struct Simulation: Hashable, Sendable {
    public var seed: UInt64
    public var options: Options
    /// How long troubles go on; after that the cluster has `recoveryLimit` to become whole.
    public var length: Duration = .seconds(600)
    /// Stops after this many events.
    public var steps: UInt64?
    /// Whether the outcome has a digest. That takes several times as long.
    public var isDigested = false

    public init(seed: UInt64, options: Options) {
        self.seed = seed
        self.options = options
    }

    public struct Outcome: Sendable {
        public var violation: Violation?
        public var length: Duration
        public var events: UInt64
        public var faults: Int
        public var promotions: Int
        public var acknowledgedWrites: Int
        public var lostWrites: Int
        public var clones: Int
        public var rewinds: Int
        public var putBacks: Int
        public var suspensions: Int
        public var wakings: Int
        /// The trace's newest lines, when it was kept.
        public var traceTail: [String] = []
        public var digest: StepDigest?
    }

    /// Clones, cold starts and back-offs all fit in, one after the other.
    static let recoveryLimit = Duration.seconds(120)

    /// - Parameter sink: takes each line of the trace; nil keeps no trace, which is much faster.
    public func run(tailLimit: Int = 0, sink: ((String) -> Void)? = nil) -> Outcome {
        run(judgedBy: Checkers.all(), tailLimit: tailLimit, sink: sink)
    }

    /// With other judges: what a test of the simulator itself looks for.
    func run(
        judgedBy checkers: [any Checker], tailLimit: Int = 0, sink: ((String) -> Void)? = nil
    ) -> Outcome {
        let trace = Trace(tailLimit: tailLimit, sink: sink)
        let judge = options.hasSecondSite ? SiteChecker() : nil
        let world = World(
            seed: seed, options: options, trace: trace, checkers: checkers + (judge.map { [$0] } ?? []))
        world.stepLimit = steps
        if isDigested { world.digest = StepDigest() }
        world.arrangeExistingData()
        let faults = Faults(world)
        for machine in world.machines {
            let delay = world.random.duration(upTo: .seconds(3))
            world.schedule.add(after: delay, for: nil) { machine.boot() }
        }
        for (machine, bulk) in zip(world.machines, options.bulks) { machine.postgres.bulk = bulk }
        faults.begin()
        let sites = judge.map { SiteOperator(world, faults, judgedBy: $0) }
        sites?.begin()
        world.run(until: .zero + length)
        if world.violation == nil, !world.isExhausted {
            if let sites { sites.recover() } else { recover(world, faults) }
        }
        defer { world.schedule.clear() }
        return Outcome(
            violation: world.violation, length: world.now - .zero, events: world.schedule.happened,
            faults: faults.count + (sites?.count ?? 0), promotions: world.tally.promotions,
            acknowledgedWrites: world.clients.acknowledged, lostWrites: world.tally.lostWrites,
            clones: world.tally.clones, rewinds: world.tally.rewinds,
            putBacks: world.tally.putBacks, suspensions: world.tally.suspensions,
            wakings: world.tally.wakings,
            traceTail: trace.newest, digest: world.digest)
    }

    /// Liveness (I29): once nothing fails any more, clients get through and everybody follows, within a
    /// bound.
    private func recover(_ world: World, _ faults: Faults) {
        faults.end()
        for machine in world.machines { machine.postgres.bulk = nil }
        let end = world.now + Simulation.recoveryLimit
        var nextLook = world.now + .seconds(1)
        let reached = world.run(until: end) {
            guard world.now >= nextLook else { return false }
            nextLook = world.now + .seconds(1)
            return Settled.complaint(in: world) == nil
        }
        if world.violation != nil || world.isExhausted { return }
        guard reached else {
            return world.fail("I29 liveness", Settled.complaint(in: world) ?? "it never stayed well")
        }
        // It must stay so.
        let before = world.now
        world.run(until: before + max(options.lease * 4, options.writeInterval * 8))
        if world.violation == nil, (world.clients.lastAcknowledged ?? .zero) <= before {
            return world.fail("I29 liveness", "no client's write comes to an end")
        }
        // A standby that lags for a moment is counted again by a change, which may be under way just now.
        // One with `replicatefrom` stays uncounted until the leader's next change of the cascades.
        let cascades = options.tags.values.joined().contains { $0.hasPrefix("replicatefrom=") }
        let wait = .seconds(5) + (cascades ? Node.cascadeRest : .zero)
        world.run(until: world.now + wait) { Settled.complaint(in: world) == nil }
        if let complaint = Settled.complaint(in: world) {
            world.fail("I29 liveness", "not for long: \(complaint)")
        }
        if options.archives { awaitArchive(world) }
        world.neighbours.forEach(faults.switchOff)
        awaitSilence(world)
    }

    /// Each alarm ends once the cluster is whole, except `commits-lost`, which `DurabilityChecker` judges.
    private func awaitSilence(_ world: World) {
        func alarm() -> Problem? {
            let nodes = world.machines.compactMap { machine in
                machine.agent.node.flatMap { $0.isInCluster ? $0.status(at: machine.now) : nil }
            }
            return nodes.flatMap(\.problemList).first { $0.severity == .alarm && !$0.isOf(.commitsLost) }
        }
        // The network may deliver a clone's last message late, and a duplicate of that message later still.
        let lateness = world.neighbours.isEmpty ? 0 : options.weather.lateness.milliseconds / 500
        for _ in 0..<60 + lateness where world.violation == nil {
            if alarm() == nil { return }
            world.run(until: world.now + .seconds(1))
        }
        guard world.violation == nil, !world.isExhausted, let left = alarm() else { return }
        world.fail("I29 liveness", "the alarm \(left.key) does not end: \(left.text)")
    }

    /// I33: all that the primary has now, and so every acknowledged write, can soon be restored.
    private func awaitArchive(_ world: World) {
        guard let log = world.machines.first(where: \.postgres.canAcknowledge)?.postgres.directory?.log
        else { return }
        // The rounds also go through the segments before the hole that are there already.
        let backlog = world.firstHole(in: log, before: log.end).map {
            world.archive.number(of: log.end) - min($0, world.archive.lastRound ?? $0)
        }
        for _ in 0..<max(Simulation.archiveLimitSeconds, (backlog ?? 0) / Simulation.segmentsPerSecond)
        where world.firstHole(in: log, before: log.end) != nil {
            world.run(until: world.now + .seconds(1))
        }
        guard !world.isExhausted, let hole = world.firstHole(in: log, before: log.end) else { return }
        world.fail("I33 archive", "segment \(hole) is not archived, and no alarm has said so")
    }

    /// A round archives few segments, and the archive may have failed for minutes.
    private static let archiveLimitSeconds: UInt64 = 600
    /// The least pace at which a longer backlog must shrink. The model's rounds archive fewer than five.
    private static let segmentsPerSecond: UInt64 = 3
}

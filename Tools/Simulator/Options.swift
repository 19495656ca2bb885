public import Consensus
public import Supervision

/// What a world is like: the cluster's settings and the kinds of trouble, all of it drawn from the seed in a
/// swarm.
public struct Options: Hashable, Sendable {
    public struct Weather: Hashable, Sendable {
        /// The least time that a message takes one way, and how much more it may take.
        public var latency: Duration = .microseconds(200)
        public var jitter: Duration = .microseconds(300)
        /// What comes on top between two regions.
        public var distance: Duration = .zero
        public var loss = 0.0
        public var duplication = 0.0
        /// How often a message (or its copy) is late by up to `lateness`, so that others overtake it.
        public var delayed = 0.0
        public var lateness: Duration = .seconds(2)
        /// Whether what cuts the agents' links cuts the replication between their machines, too.
        public var cutsReplication = true
    }

    /// What fails, each kind with its weight; zero never happens.
    public enum Fault: String, CaseIterable, Sendable {
        case killAgent, pauseAgent, killPostmaster, killGuard, pauseGuardAndAgent, crashMachine,
            crashEverything
        case pauseMachine, suspendMachine, jumpClock
        case isolate, cutOneWay, cutPair, halve, cutReplication, storm
        case stallDisk, swell
        case switchover, signal, stop, join
        case removeMember, changeVote, replaceMachine, moveMachine
        case reinitialize, restartPostgres, pauseCluster
        case putBack
        case switchoverToSpare
        case hangPostmaster, hangStorage, fillDisk
        case forceFailover, forceQuorum
        case moveRegion
        case changeSettings
        case changeSecurity
        case breakArchive
        case upgrade
        case makeUnready
        case cutEverything, pauseStandbys
        case cloneMachines
        case runShort
        case damageWAL, resetWAL, leaveUnattended, loseSuccessor

        /// Drawn apart: people who take a loss upon themselves, what needs members elsewhere, and other
        /// promises than those that the world began with.
        var isDrawnApart: Bool {
            [
                .forceFailover, .forceQuorum, .moveRegion, .changeSettings, .changeSecurity, .breakArchive,
                .upgrade, .makeUnready, .cutEverything, .pauseStandbys, .cloneMachines, .runShort, .damageWAL,
                .resetWAL, .leaveUnattended, .loseSuccessor,
            ]
            .contains(self)
        }
    }

    public var members = 3
    /// Set only in a world with untouched settings.
    public var layout: Layout?
    /// The agents run their readiness probes.
    public var provesReadiness = false
    /// The readiness probes find an unlogged table with rows.
    public var hasUnloggedRows = false
    public var lease: Duration = .seconds(5)
    public var maximumLag: UInt64 = 16 << 20
    public var coldStartWait: Duration = .seconds(30)
    /// Greatest error of a clock's rate, in parts per million; at most the 1000 that the protocol bears.
    public var clockDrift: Int64 = 0
    /// Clocks that are wrong by more than that, in parts per million.
    public var wrongClocks: [MemberID: Int64] = [:]
    /// How late a timer may fire: a machine under load.
    public var wakeLateness: Duration = .milliseconds(1)
    public var weather = Weather()
    /// How long a durable write takes at most.
    public var persistTime: Duration = .milliseconds(5)
    /// How long ending every process of a Postgres takes at most; must stay under the guard's margin.
    public var killTime: Duration = .milliseconds(150)
    public var promoteTime: Duration = .milliseconds(150)
    public var recoveryTime: Duration = .milliseconds(300)
    public var cloneTime: Duration = .seconds(2)
    public var rewindTime: Duration = .milliseconds(800)
    /// How often WAL that a rewind needs is gone everywhere.
    public var rewindImpossible = 0.0
    /// Bytes per second that one standby takes in at most.
    public var replicationRate: UInt64 = 100 << 20
    /// How often an order to Postgres fails: before it did anything, or after it did everything.
    public var orderFailures = 0.0
    public var writers = 2
    public var writeInterval: Duration = .milliseconds(400)
    public var writeBytes: UInt64 = 512
    /// How often a machine outside tries to write to each Postgres directly.
    public var probeInterval: Duration = .seconds(1)
    /// Mean time between faults; nil for none at all.
    public var faultInterval: Duration?
    public var faults: [Fault: Int] = [:]
    /// How many machines may join beyond the initial members.
    public var joiners = 0
    /// One of the joiners brings a database of another cluster.
    public var foreignJoiner = false
    /// So many initial members, the last by name, are in another region than the primary's.
    public var elsewhere = 0
    /// The last initial member only votes.
    public var witness = false
    /// The tags of initial members and joiners, by name.
    public var tags: [MemberID: [String]] = [:]
    /// Their zones, likewise.
    public var zones: [MemberID: String] = [:]
    /// The cluster is created as a standby cluster.
    public var hasSource = false
    /// A second site begins as a standby cluster of this one, and an operator moves the writes between them.
    public var hasSecondSite = false
    /// How many timeline numbers the promotion of a site leaves out. With none, as in
    /// plain PostgreSQL, two sites often take the same number.
    public var timelineGap: Timeline = 10
    public var synchronousMode = SyncQuorum.Mode.off
    public var syncDrop: Duration = .seconds(3)
    /// Whether the standbys of the other region count for commits too.
    public var countsFarCopies = false
    /// `cascade = region`; else `off`.
    public var hasRelays = true
    /// How long a member may be silent before it is removed; nil is for ever.
    public var deadMemberRemoval: Duration?
    /// Whether a primary that hangs hands over though that may cost writes.
    public var hangFailover = false
    /// Nil for the default.
    public var hangTimeout: Duration?
    /// `lease_expiry = suspend`.
    public var suspendsPrimary = false
    /// How often a suspension meets a fork, and how often a stray SIGCONT.
    public var suspensionMishaps = 0.0
    /// `proxy_sessions = keep`.
    public var keepsSessions = false
    public var drainTimeout = Duration.milliseconds(300)
    /// The idle sessions through each proxy, and whether some proxies have listeners.
    public var idleSessions = 0
    public var hasListeners = false
    /// These joiners are proxy members.
    public var proxyMembers: [MemberID] = []
    /// The value of `tls` that the cluster is bootstrapped with.
    public var beginsWithTLS = true
    /// Whether primaries archive their WAL.
    public var archives = false
    /// Of each machine in turn, until the troubles are over; empty for a small, idle database.
    public var bulks: [Bulk] = []

    /// Kinds of fault that are drawn and do not happen.
    public internal(set) var withheld: [Fault] = []
    public internal(set) var spared: [Hardship] = []
    /// The numbers of the injections that happen, in the order of being drawn; nil is all of them.
    public var injections: [Int]?

    public init() {}

    public var timings: Timings { Timings(lease: lease) }
}

extension Options {
    /// A quiet world of this many members: what directed tests begin with.
    public static func calm(_ members: Int, lease: Duration = .seconds(5)) -> Options {
        var options = Options()
        options.members = members
        options.lease = lease
        return options
    }

    /// Settings and troubles drawn from the seed. Each kind of trouble is left out of about half of the
    /// worlds: what always happens hides what happens seldom.
    public static func swarm(seed: UInt64, members: Int? = nil, setup: Setup? = nil) -> Options {
        var random = SeededRandom(seed: seed ^ 0x5357_4152_4D00)
        var options = Options()
        options.members = members ?? [1, 2, 3, 3, 3, 3, 3, 4, 5, 5].randomElement(using: &random) ?? 3
        options.lease = .milliseconds(
            [1000, 1000, 2000, 3000, 5000, 5000, 5000, 10_000].randomElement(using: &random) ?? 5000)
        options.maximumLag = [64 << 10, 1 << 20, 16 << 20].randomElement(using: &random) ?? 16 << 20
        options.coldStartWait = .seconds([5, 30].randomElement(using: &random) ?? 30)
        options.clockDrift = random.chance(0.7) ? 1000 : 0
        options.wakeLateness = .milliseconds([1, 5, 38].randomElement(using: &random) ?? 1)
        options.joiners = random.chance(0.4) ? Int.random(in: 1...2, using: &random) : 0
        options.foreignJoiner = random.chance(0.1)
        options.elsewhere = options.members > 3 && random.chance(0.3) ? 1 : 0
        options.witness = options.members > 2 && options.elsewhere == 0 && seed.isMultiple(of: 5)
        if random.chance(0.2) {
            options.deadMemberRemoval = .seconds([20, 60].randomElement(using: &random) ?? 60)
        }
        if random.chance(0.3) { options.tags["b"] = ["clonefrom"] }
        if seed % 7 == 3 { options.tags["c"] = ["replicatefrom=b"] }
        if seed % 11 == 5, options.members > 3 { options.tags["d"] = ["delay=1h", "nofailover", "nosync"] }
        if seed % 3 == 1 { options.drawZones(seed: seed) }
        options.drawWeather(&random)
        options.drawPostgres(&random)
        options.drawFaults(&random)
        options.hangFailover = random.chance(0.6)
        options.drawDurability(seed: seed)
        options.drawOverrides(seed: seed)
        options.drawRegions(seed: seed)
        options.drawSettings(seed: seed)
        options.drawSecurity(seed: seed)
        options.drawArchive(seed: seed)
        options.drawUpgrades(seed: seed)
        options.drawReadiness(seed: seed)
        options.drawShortages(seed: seed)
        options.drawBulks(seed: seed)
        options.drawSuspension(seed: seed)
        options.drawSessions(seed: seed)
        options.drawFlaws(seed: seed)
        options.draw(setup ?? Setup(seed: seed), seed: seed)
        return options
    }

    private mutating func drawFlaws(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x464C_4157_53)
        guard faultInterval != nil, random.chance(0.4) else { return }
        for fault in [Fault.damageWAL, .leaveUnattended, .loseSuccessor] where random.chance(0.7) {
            faults[fault] = Int.random(in: 2...12, using: &random)
        }
        // An operator's override may promote a member whose WAL was reset, and only an operator ends what
        // follows.
        let others = [Fault.forceFailover, .changeSettings, .upgrade]
        if others.allSatisfy({ faults[$0] == nil }), random.chance(0.5) { faults[.resetWAL] = 4 }
    }

    private mutating func drawSessions(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x4B45_5054)
        guard random.chance(0.35) else { return }
        (keepsSessions, hasListeners) = (random.chance(0.8), random.chance(0.5))
        idleSessions = [0, 100, 4000].randomElement(using: &random) ?? 0
        if random.chance(0.5) { drainTimeout = .seconds(5) }
        if joiners > 0, !foreignJoiner, random.chance(0.5) { proxyMembers = [World.names[members]] }
    }

    private mutating func drawSuspension(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x5355_5350)
        suspendsPrimary = random.chance(0.8)
        suspensionMishaps = random.chance(0.5) ? 0.3 : 0
        guard faultInterval != nil, random.chance(0.4) else { return }
        for fault in [Fault.cutEverything, .pauseStandbys] {
            faults[fault] = Int.random(in: 2...12, using: &random)
        }
    }

    private mutating func drawZones(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x5A4F_4E45)
        for name in World.names.prefix(members + joiners) {
            zones[name] = ["x", "y", "z"].randomElement(using: &random)
        }
    }

    private mutating func drawOverrides(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x434F_4E53_454E)
        guard faultInterval != nil, random.chance(0.3) else { return }
        for fault in [Fault.forceFailover, .forceQuorum] {
            faults[fault] = Int.random(in: 1...6, using: &random)
        }
    }

    private mutating func drawRegions(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x5245_4749_4F4E)
        guard members > 2, !witness, random.chance(0.4) else { return }
        elsewhere = Int.random(in: 1..<members, using: &random)
        countsFarCopies = random.chance(0.2)
        weather.distance = .milliseconds([0, 0, 25, 100, 200].randomElement(using: &random) ?? 0)
        if faultInterval != nil { faults[.moveRegion] = Int.random(in: 2...6, using: &random) }
    }

    private mutating func drawSettings(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x5345_5454_494E)
        guard faultInterval != nil, random.chance(0.2) else { return }
        faults[.changeSettings] = Int.random(in: 1...6, using: &random)
    }

    private mutating func drawSecurity(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x5345_4355_5245)
        guard faultInterval != nil, random.chance(0.25) else { return }
        beginsWithTLS = random.chance(0.5)
        faults[.changeSecurity] = Int.random(in: 2...8, using: &random)
    }

    private mutating func drawArchive(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x4152_4348_4956)
        archives = random.chance(0.3)
        if archives, faultInterval != nil { faults[.breakArchive] = Int.random(in: 2...12, using: &random) }
    }

    private mutating func drawReadiness(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x5245_4144_59)
        provesReadiness = faultInterval != nil && random.chance(0.3)
        if provesReadiness { faults[.makeUnready] = Int.random(in: 4...16, using: &random) }
        hasUnloggedRows = provesReadiness && random.chance(0.3)
    }

    private mutating func drawShortages(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x5348_4F52_54)
        if faultInterval != nil, random.chance(0.2) {
            faults[.runShort] = Int.random(in: 4...16, using: &random)
        }
    }

    private mutating func drawBulks(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x4255_4C4B)
        guard faultInterval != nil, random.chance(0.25) else { return }
        bulks = (0..<members).map { _ in
            var bulk = Bulk()
            bulk.replayRate = [1e5, 1e6, 1e8].randomElement(using: &random) ?? 1e6
            bulk.redoTime = .seconds([0, 5, 20, 120].randomElement(using: &random) ?? 0)
            bulk.checkpointTime = .seconds([0, 5, 90].randomElement(using: &random) ?? 0)
            bulk.dirtying = [0.2, 2].randomElement(using: &random) ?? 2
            bulk.cloneTime = .seconds([0, 0, 20, 120].randomElement(using: &random) ?? 0)
            if random.chance(0.3) { bulk.retention = 1 << 20 }
            return bulk
        }
    }

    /// The archive's model knows one history only.
    private mutating func drawUpgrades(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x5550_4752_4144)
        guard faultInterval != nil, !archives, random.chance(0.25) else { return }
        faults[.upgrade] = Int.random(in: 4...16, using: &random)
    }

    private mutating func drawDurability(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x5155_4F52_554D)
        let modes: [SyncQuorum.Mode] = [.off, .automatic, .automatic, .quorum, .quorum, .quorumStrict]
        synchronousMode = modes.randomElement(using: &random) ?? .automatic
        syncDrop = .seconds([1, 3, 10].randomElement(using: &random) ?? 3)
    }

    private mutating func drawWeather(_ random: inout SeededRandom) {
        weather.latency = .microseconds([50, 200, 2000, 20_000].randomElement(using: &random) ?? 200)
        weather.jitter = weather.latency + random.duration(upTo: .milliseconds(10))
        if random.chance(0.5) { weather.loss = [0.001, 0.02, 0.1].randomElement(using: &random) ?? 0 }
        if random.chance(0.4) { weather.duplication = [0.01, 0.1].randomElement(using: &random) ?? 0 }
        if random.chance(0.4) { weather.delayed = [0.001, 0.02].randomElement(using: &random) ?? 0 }
        weather.lateness = .seconds([1, 3, 70].randomElement(using: &random) ?? 3)
        weather.cutsReplication = random.chance(0.8)
    }

    private mutating func drawPostgres(_ random: inout SeededRandom) {
        persistTime = .milliseconds([1, 5, 60].randomElement(using: &random) ?? 5)
        killTime = .milliseconds(Int64.random(in: 20...190, using: &random))
        promoteTime = .milliseconds([100, 200, 3000].randomElement(using: &random) ?? 200)
        recoveryTime = .milliseconds([100, 500, 5000].randomElement(using: &random) ?? 500)
        cloneTime = .seconds([1, 5, 20].randomElement(using: &random) ?? 5)
        rewindTime = .milliseconds([300, 2000, 10_000].randomElement(using: &random) ?? 2000)
        rewindImpossible = [0, 0.1, 0.5].randomElement(using: &random) ?? 0
        replicationRate = [64 << 10, 100 << 20].randomElement(using: &random) ?? 100 << 20
        if random.chance(0.4) { orderFailures = [0.01, 0.1].randomElement(using: &random) ?? 0 }
        writeInterval = .milliseconds([150, 400, 1500].randomElement(using: &random) ?? 400)
        writeBytes = [200, 2000, 60_000].randomElement(using: &random) ?? 512
    }

    private mutating func drawFaults(_ random: inout SeededRandom) {
        if random.chance(0.05) { return }
        faultInterval = .seconds([4, 10, 30, 60].randomElement(using: &random) ?? 30)
        for fault in Fault.allCases where !fault.isDrawnApart && random.chance(0.5) {
            faults[fault] = Int.random(in: 1...4, using: &random)
        }
        if faults[.crashEverything] != nil { faults[.crashEverything] = 1 }
    }
}

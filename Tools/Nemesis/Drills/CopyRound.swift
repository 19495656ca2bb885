internal import Consensus
internal import Lab

/// A round that judges acknowledgements themselves. One member gets a flaw, the cluster goes through
/// upheavals, and then only the flawed member may acknowledge. What it acknowledges must be replayable, and
/// must survive the loss of the primary.
struct CopyRound: Round {
    enum Flaw: String, CaseIterable {
        /// A standby's agent is down, and its Postgres runs on.
        case unattended
        /// A byte goes bad in WAL that a standby has received but not replayed.
        case damaged
        /// As `unattended`, and a snapshot of that machine boots at another address.
        case snapshot
        /// A standby is many segments behind.
        case lagging
        /// All machines are down, and somebody runs pg_resetwal on one.
        case reset
    }

    enum Upheaval: String, CaseIterable {
        case calm, switchover, reboot
        case rebootAmidRecord = "reboot-amid-record"
        case powerOfAll = "power-of-all"
        /// The primary is lost, and so is its successor when the recovery has reached this step.
        case atPromotion = "at-promotion"
        case atHistory = "at-history"
        case atSegment = "at-segment"
    }

    let flaw: Flaw
    let upheavals: [Upheaval]
    let isStrict: Bool
    private let random: SeededRandom

    /// Consecutive seeds go through all pairs of a flaw and a first upheaval.
    init(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let (flaws, all) = (Flaw.allCases, Upheaval.allCases)
        flaw = flaws[Int(seed % UInt64(flaws.count))]
        let more = all.dropFirst().shuffled(using: &random).prefix(Int.random(in: 0...2, using: &random))
        upheavals = [all[Int(seed % UInt64(all.count))]] + more
        isStrict = random.chance(0.5)
        self.random = random
    }

    var names: [String] { [flaw.rawValue] + upheavals.map(\.rawValue) + (isStrict ? ["strict"] : []) }

    func makeGround() throws -> DrillGround { try DrillGround(isStrict: isStrict) }

    func play(on ground: DrillGround) throws {
        try ground.start()
        let scene = CopyScene(ground, random: random)
        try scene.inflict(flaw)
        for upheaval in upheavals {
            try scene.inflict(upheaval)
            try ground.checkPrimary()
            try scene.probe(losingPrimary: false)
        }
        try scene.probe(losingPrimary: true)
        try scene.repair()
        try ground.checkEveryMember()
    }
}

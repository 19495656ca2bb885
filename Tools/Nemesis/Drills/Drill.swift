internal import Lab

/// A series of rounds, each on a cluster of its own (docs/internals/nemesis.md: Drills). A round follows from
/// its seed alone, and the next round has the next seed.
public enum Drill: String, CaseIterable, Sendable {
    /// See `CopyRound`.
    case copies
    /// See `FileFaultRound`.
    case files
    /// See `LayoutRound`.
    case layouts

    /// The names that can restrict the rounds.
    public var names: [String] {
        switch self {
        case .copies: CopyRound.Flaw.allCases.map(\.rawValue) + CopyRound.Upheaval.allCases.map(\.rawValue)
        case .files: FileFault.allCases.map(\.rawValue)
        case .layouts: LayoutRound.Layout.allCases.map(\.rawValue) + ["young"]
        }
    }

    /// Plays at least one round, and begins no other after `minutes`. Rounds that lack a name of `only` are
    /// skipped.
    ///
    /// - Returns: what was wrong; nothing when all is well.
    public func run(minutes: Double, from first: UInt64, only: Set<String>) throws -> [String] {
        guard (0..<1000).contains(where: { only.isSubset(of: round(first &+ $0).names) }) else {
            throw LabError("no round has all of \(only.sorted().joined(separator: ", "))")
        }
        let end = Moment.current + .seconds(minutes * 60)
        var (complaints, seed, played) = ([String](), first, 0)
        while played == 0 || .current < end {
            defer { seed &+= 1 }
            guard only.isSubset(of: round(seed).names) else { continue }
            played += 1
            complaints += try play(round(seed), seed: seed)
        }
        printLine("\(played) rounds, \(complaints.count) of them wrong")
        return complaints
    }

    private func round(_ seed: UInt64) -> any Round {
        switch self {
        case .copies: CopyRound(seed: seed)
        case .files: FileFaultRound(seed: seed)
        case .layouts: LayoutRound(seed: seed)
        }
    }

    private func play(_ round: any Round, seed: UInt64) throws -> [String] {
        printLine("seed \(seed): \(round.names.joined(separator: ", "))")
        let ground = try round.makeGround()
        var complaints: [String] = []
        do { try round.play(on: ground) } catch {
            complaints.append("seed \(seed): \(error)")
            printLine("WRONG: \(complaints[0])")
            for line in ground.whatMembersSay() { printLine("  \(line)") }
            printLine("logs of the nodes: \(try ground.cluster.keepLogs())")
        }
        try ground.cluster.destroy()
        return complaints
    }
}

protocol Round {
    /// What the round consists of.
    var names: [String] { get }
    /// Makes the cluster, and starts nothing yet.
    func makeGround() throws -> DrillGround
    /// Starts the cluster and troubles it. Throws if the cluster breaks a promise.
    func play(on ground: DrillGround) throws
}

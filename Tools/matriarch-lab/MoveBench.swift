import Lab

/// How long clients wait while the leadership goes to another region, beside a switchover in the same
/// cluster.
struct MoveBench {
    private static let timeout: Duration = .seconds(150)
    private static let regions = ["scl", "ams"]
    private static let membersInEach = 3

    private let cluster: Cluster

    init() throws {
        let places = Self.regions.flatMap { repeatElement($0, count: Self.membersInEach) }
        var options = Cluster.Options(nodes: places.count)
        options.regions = places
        cluster = try Cluster(options)
    }

    /// - Parameter runs: how often there and back.
    func measure(runs: Int) throws {
        printLine(
            "\nSix nodes in two regions, an application in each that writes every \(Writer.beat.forPeople):")
        try cluster.start()
        try untilAtRest()
        try Writer.prepare(try cluster.primary().entrance)
        var (switchovers, moves) = (Series(), Series())
        for _ in 0..<runs {
            switchovers.add(try wait(during: "switchover"))
            for region in Self.regions.reversed() { moves.add(try wait(during: "region", "move", region)) }
        }
        printLine("  switchover:  \(switchovers)")
        printLine("  region move: \(moves), \(moves.ratio(to: switchovers)) times a switchover")
        try cluster.destroy()
    }

    private func wait(during words: String...) throws -> Duration {
        try fillHalfASegment()
        let writer = Writer(through: [0, Self.membersInEach].map { cluster.nodes[$0].entrance })
        try writer.start()
        defer { writer.stop() }
        try cluster.until("the applications write", within: Self.timeout) { writer.count > 400 }
        let start = Moment.current
        let outcome = try cluster.nodes[0].command(words, within: Self.timeout)
        if outcome.status != 0 { throw LabError("\(words.joined(separator: " ")): \(outcome.error)") }
        try untilAtRest()
        return writer.longestGap(since: start).length
    }

    /// Standbys fetch the last WAL segment anew from a new primary: an empty one would flatter.
    private func fillHalfASegment() throws {
        try Session(try cluster.primary().database, within: .seconds(10)).run(
            "select pg_switch_wal(); select pg_logical_emit_message(true, 'bench', repeat('x', 8000000))",
            within: Self.timeout)
    }

    private func untilAtRest() throws {
        try cluster.until(cluster.isWhole, within: Self.timeout)
        let isAtRest = Condition("three vote, two count, and one stream goes to the other region") { view in
            view.members.count(where: \.voter) == Self.membersInEach
                && view.synchronous.standbys.count == Self.membersInEach - 1
                && view.members.count { $0.upstream == view.primary } == Self.membersInEach
        }
        try cluster.until(isAtRest, within: Self.timeout)
    }
}

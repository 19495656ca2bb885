internal import Lab
internal import Platform
internal import Synchronization

/// The cluster of one round of a drill, with the rows that its clients were promised.
///
/// Nothing writes here but the round, so no quick second standby hides a false acknowledgement.
final class DrillGround {
    static let segmentBytes = 1 << 20

    let cluster: Cluster
    /// The machines that hold the three members now.
    var members: [ClusterNode]
    /// It runs whenever the round waits, and returns whether anything has happened that justifies a longer
    /// wait.
    var attend: () throws -> Bool = { false }
    private(set) var acknowledged: Set<Int> = []
    private var lastRow = 0
    private var halted: [Processes.Entry] = []
    private let began = Moment.current

    init(_ options: Cluster.Options) throws {
        cluster = try Cluster(options)
        members = cluster.nodes
    }

    /// Makes three members and a spare machine, with a short lease and small segments.
    ///
    /// - Parameter isStrict: Whether the cluster is in mode `quorum_strict`, instead of the default mode.
    convenience init(isStrict: Bool) throws {
        var settings = ["lease_duration": "\(Scene.lease.wholeSeconds)s"]
        if isStrict { settings["synchronous_mode"] = "quorum_strict" }
        try self.init(Cluster.Options(spares: 1, placement: .namespaces, settings: settings))
        try cluster.useSmallSegments()
    }

    func start() throws {
        try cluster.start()
        try awaitWhole()
        try primary().value("create table promised (number int primary key)")
        try commit(3)
    }

    func say(_ text: String) { printLine("  \((Moment.current - began).forPeople)  \(text)") }

    // MARK: Looking

    /// Unlike `Cluster.until`, this tolerates agents that have ended.
    func until(_ what: String, every interval: Duration = .milliseconds(100), _ holds: () throws -> Bool)
        throws
    {
        guard try happens(within: Scene.limit, every: interval, holds) else {
            throw LabError("within \(Scene.limit.forPeople) it did not happen that \(what)")
        }
    }

    func happens(
        within limit: Duration, every interval: Duration = .milliseconds(100), _ holds: () throws -> Bool
    )
        throws -> Bool
    {
        var deadline = Moment.current + limit
        while try !holds() {
            if try attend() { deadline = .current + limit }
            if .current > deadline { return false }
            pause(interval)
        }
        return true
    }

    /// Waits for a machine that says of itself that it is the writable primary.
    @discardableResult
    func primary(besides lost: ClusterNode? = nil) throws -> ClusterNode {
        var found = members[0]
        try until("a member takes writes") {
            guard let node = writablePrimary, node !== lost else { return false }
            found = node
            return true
        }
        return found
    }

    var writablePrimary: ClusterNode? {
        members.first { node in
            guard node.agentPID != nil, let view = try? node.view(), view.writable else { return false }
            return view.primary.flatMap(view.member)?.address == node.address
        }
    }

    func others(than node: ClusterNode) -> [ClusterNode] { members.filter { $0 !== node } }

    /// Whether all members say that the next loss would cost nothing.
    var isWhole: Bool {
        let condition = cluster.bearsALoss
        return members.allSatisfy { (try? $0.view()).map(condition.holds) == true }
    }

    func awaitWhole() throws { try until(cluster.bearsALoss.what, every: .milliseconds(250)) { isWhole } }

    func whatMembersSay() -> [String] {
        ((try? (writablePrimary ?? members[0]).view())?.members ?? []).map {
            "\($0.name): \($0.role), \($0.reason ?? $0.state)"
        }
    }

    /// Returns the rows that `node` has replayed, or nil if it does not answer.
    func rows(on node: ClusterNode) -> Set<Int>? {
        let rows = try? Session(node.database, within: .seconds(2)).run("select number from promised")
        return rows.map { Set($0.compactMap { $0.first?.flatMap { Int($0) } }) }
    }

    /// Throws unless the primary has every acknowledged row.
    func checkPrimary() throws {
        var found: Set<Int>?
        try until("the primary can be read") {
            found = rows(on: try primary())
            return found != nil
        }
        let lost = acknowledged.subtracting(found ?? [])
        guard lost.isEmpty else {
            throw LabError("\(lost.count) of \(acknowledged.count) acknowledged rows are lost")
        }
    }

    /// Throws unless the cluster becomes whole, takes writes, and has every acknowledged row on every member.
    func checkEveryMember() throws {
        try checkPrimary()
        try awaitWhole()
        try commit(1)
        for node in members {
            try until("\(node.name) has every row") { rows(on: node)?.isSuperset(of: acknowledged) == true }
        }
        say("all members have the \(acknowledged.count) acknowledged rows")
    }

    // MARK: Writing

    /// Inserts rows until `count` more are acknowledged.
    func commit(_ count: Int) throws {
        let wanted = acknowledged.count + count
        try until("commits return", every: .milliseconds(1)) {
            _ = try tryCommit(on: primary(), within: .seconds(5))
            return acknowledged.count >= wanted
        }
    }

    /// Inserts one row, and returns its number if the commit is acknowledged in time.
    ///
    /// - Parameter meanwhile: runs when the commit has been sent.
    func tryCommit(on node: ClusterNode, within limit: Duration, meanwhile: () throws -> Void = {}) throws
        -> Int?
    {
        lastRow += 1
        let (number, outcome) = (lastRow, Outcome())
        let thread = try Thread.start(name: "commit") {
            let insert = "insert into promised values (\(number))"
            outcome.set((try? Session(node.database, within: limit).run(insert, within: limit)) != nil)
        }
        let result = Result(catching: meanwhile)
        thread.join()
        try result.get()
        guard outcome.isTrue else { return nil }
        acknowledged.insert(number)
        return number
    }

    /// Writes and flushes about `bytes` of WAL, in records of at most 50 kB, without waiting for a standby.
    func fill(_ bytes: Int, on node: ClusterNode, with letter: Character = "f") throws {
        let each = min(bytes, 50_000)
        try node.value(
            "set synchronous_commit = local",
            "select count(pg_logical_emit_message(true, 'drill', repeat('\(letter)', \(each)))) "
                + "from generate_series(1, \(bytes / each))")
    }

    // MARK: Halting

    func halt(_ title: String, on node: ClusterNode) throws {
        try until("\(node.name) has a \(title) process") { node.postgresProcess(title) != nil }
        halted += Stall.halt(node.postgresProcess(title).map { [$0] } ?? [])
    }

    /// Halts the walsenders that serve `standbys`. Their slots stay in use, so no new stream begins.
    func stallStreams(to standbys: [ClusterNode], from primary: ClusterNode) throws {
        let pids = try Session(primary.database, within: .seconds(10))
            .run("select pid, host(client_addr) from pg_stat_replication")
            .filter { row in standbys.contains { $0.address == row[1] } }
            .compactMap { $0[0].flatMap { Int32($0) } }
        halted += Stall.halt(pids.compactMap(ProcessTable.entry))
    }

    func resumeHalted() { Stall.resume(exchange(&halted, with: [])) }
}

private final class Outcome: Sendable {
    private let value = Atomic(false)

    var isTrue: Bool { value.load(ordering: .acquiring) }
    func set(_ new: Bool) { value.store(new, ordering: .releasing) }
}

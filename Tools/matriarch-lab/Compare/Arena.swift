import Lab

/// One product's running cluster with its clients, put through one fault after the other.
final class Arena {
    /// For writes to return, and then for full strength.
    static let timeout: Duration = .seconds(120)
    var timeout = Arena.timeout
    /// Clients write for so long before each fault, and before a lost machine returns.
    private static let prelude: Duration = .seconds(3)

    private let product: Product
    private let version: String
    private let cluster: any Contestant
    private var pgbench: SteadyLoad?
    /// Kept open, since logins ten times a second would take the processor from what is measured.
    private var sessions: [Endpoint: Session] = [:]

    var load: BenchmarkLoad { pgbench == nil ? .idle : .pgbench }

    /// - Parameter running: a cluster of that product with other settings than its own.
    init(_ product: Product, running: (any Contestant)? = nil) throws {
        (self.product, version, cluster) = (product, try product.version(), try running ?? product.start())
        try Writer.prepare(cluster.endpoints[try demandFullStrength()])
    }

    deinit { pgbench?.stop() }

    /// Starts pgbench unless it runs; it is never taken away again.
    func put(under wanted: BenchmarkLoad) throws {
        guard wanted == .pgbench, pgbench == nil else { return }
        pgbench = try SteadyLoad.benchmark(through: cluster.entrances, servers: cluster.endpoints)
    }

    /// - Parameters:
    ///   - delay: varies where the fault meets a product's loop, which also ended the run before.
    ///   - act: brings the fault about in another way, given the primary.
    func suffer(_ fault: Compare.Fault, later delay: Duration, by act: ((Int) throws -> Void)? = nil) throws
        -> Results.Run
    {
        let old = try demandFullStrength()
        let writer = Writer(
            through: cluster.entrances, staysAtStandbys: cluster.entrances == cluster.endpoints)
        try writer.start()
        defer { writer.stop() }
        try until("the writer writes", within: timeout) { writer.count > 0 }
        pause(Arena.prelude + delay)
        var start = Moment.current
        if let act { try act(old) } else { start = try inflict(fault, old) }
        let struck = Moment.current
        let isReplaced = fault == .machine || fault == .isolated
        // The backends of a killed postmaster go on committing for a moment.
        let staysDown = isReplaced || fault == .postmaster && !product.rejoins
        func firstWrite() -> Writer.Acknowledged? {
            writer.acknowledged.first {
                $0.at > struck && !(staysDown && $0.endpoint == cluster.endpoints[old].node)
            }
        }
        let isBack = happens { firstWrite() != nil }
        var returned = start
        if isReplaced { pause(Arena.prelude) }
        // If a product does not rejoin a former primary, that machine would return as a second primary.
        if isReplaced, product.rejoins {
            returned = .current
            if fault == .machine { try cluster.returnPower(old) } else { try cluster.heal(old) }
        }
        var primary: Int?
        let mayReturn = product.rejoins || fault == .switchover || fault == .boot
        let isWhole =
            mayReturn
            && happens {
                primary = primaryAtFullStrength()
                return primary != nil && (primary != old || !isReplaced && fault != .switchover)
            }
        let end = Moment.current
        writer.stop()
        let gap = writer.longestGap(since: start)
        let successor: Int? = cluster.endpoints.firstIndex { staysDown && $0.node == firstWrite()?.endpoint }
        let away = fault == .boot ? (firstWrite()?.at ?? end) - start : gap.length
        return Results.Run(
            product: product.key, version: version, fault: fault, load: load, away: isBack ? away : nil,
            fullStrength: isWhole ? end - returned : nil,
            lost: try losses(of: writer, primary: primary ?? successor, since: start),
            writesReturn: isBack ? gap.until - start : nil)
    }

    /// If the primary is unknown, the member with the newest write is asked. An earlier one may lag by now.
    private func losses(of writer: Writer, primary: Int?, since start: Moment) throws -> Int {
        let newest = writer.acknowledged.max { $0.at < $1.at }
        guard let asked = primary ?? cluster.endpoints.firstIndex(where: { $0.node == newest?.endpoint })
        else { throw LabError("\(product.name) has acknowledged no write") }
        let lost = try writer.lost(readingFrom: cluster.entrances[asked])
        if let first = lost.first, let last = lost.last {
            printLine(
                "\(cluster.endpoints[asked].node) lacks writes that \(first.endpoint) acknowledged from "
                    + "\((first.at - start).seconds) to \((last.at - start).seconds) s after the fault:\n"
                    + cluster.lastWords)
        }
        return lost.count
    }

    /// Whether a transaction that is open during the stall commits afterwards, with no other primary made.
    func bears(_ stall: Stall, for length: Duration) throws -> Bool {
        let old = try demandFullStrength()
        let session = try Session(cluster.entrances[old], within: timeout)
        try session.run("begin; insert into \(SingleWriterWatch.table) values ('')")
        pause(Arena.prelude)
        try cluster.suffer(stall, for: length, primary: old)
        // A product may act on what it has seen only now.
        pause(Arena.prelude * 2)
        sessions = [:]
        guard (try? session.run("commit", within: .seconds(30))) != nil else { return false }
        return happens(within: .seconds(30)) { primaryAtFullStrength() == old }
    }

    /// - Returns: when the fault began. A boot begins when the power returns.
    private func inflict(_ fault: Compare.Fault, _ primary: Int) throws -> Moment {
        var start = Moment.current
        switch fault {
        case .switchover: try cluster.switchOver(from: primary)
        case .postmaster: try cluster.killPostmaster(primary)
        case .machine: try cluster.losePower(primary)
        case .isolated: try cluster.isolate(primary)
        case .boot:
            let all = 0..<cluster.machineCount
            for machine in [primary] + all.filter({ $0 != primary }) { try cluster.losePower(machine) }
            // The clients give up what they had sent, so that no timeout of theirs is measured.
            for machine in all { try cluster.heal(machine) }
            pause(Arena.prelude)
            start = .current
            for machine in all { try cluster.returnPower(machine) }
        }
        sessions = [:]
        return start
    }

    private func happens(within limit: Duration? = nil, _ holds: () -> Bool) -> Bool {
        let deadline = Moment.current + (limit ?? timeout)
        while !holds() {
            if .current > deadline { return false }
            pause(.milliseconds(50))
        }
        return true
    }

    @discardableResult
    func demandFullStrength() throws -> Int {
        var primary: Int?
        _ = happens {
            primary = primaryAtFullStrength()
            return primary != nil
        }
        if let primary { return primary }
        throw LabError("\(product.name) has not reached full strength:\n\(cluster.lastWords)")
    }

    /// There is one primary. Both standbys have caught up with it, and count if its commits wait for any.
    private func primaryAtFullStrength() -> Int? {
        let question = """
            select case when pg_is_in_recovery() then 'standby' else count(*)::text end
            from pg_stat_replication where state = 'streaming' and flush_lsn is not null
                and (sync_state <> 'async' or current_setting('synchronous_standby_names') = '')
            """
        let answers = cluster.endpoints.map { endpoint -> String? in
            sessions[endpoint] = sessions[endpoint] ?? (try? Session(endpoint, within: .seconds(1)))
            let answer = try? sessions[endpoint]?.value(question, within: .seconds(1))
            if answer == nil { sessions[endpoint] = nil }
            return answer
        }
        guard let primary = answers.firstIndex(of: "2"), answers.count(where: { $0 == "standby" }) == 2,
            cluster.isReady(primary: primary)
        else { return nil }
        return primary
    }
}

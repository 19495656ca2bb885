import Glibc
import Lab

/// `make bench`: the write downtime after each fault, beside Postgres alone in the same run.
struct Bench {
    struct Fault {
        var name: String
        /// Inflicts the fault on the primary and returns when it began.
        var inflict: (Cluster, ClusterNode) throws -> Moment
        /// Brings back what is down, given the former primary.
        var repair: (Cluster, ClusterNode) throws -> Void = { _, _ in }
        var needsCables = false
        /// Writes have stopped before the fault begins: what counts is when they resume.
        var isDark = false
        /// Another node takes over; until then the old one may go on writing for what is left of its lease.
        var replaces = false
        /// The primary's data lies on a disk that can fail.
        var needsDisks = false
    }

    /// What `--only-…` can name, in the order of running.
    private enum Part: String, CaseIterable {
        case commits, proxy, addresses, returns, checks, moves, faults, switchover, crash, boot, rejoin, idle
        case warmth, copies, tls, backups, archive, moving, tuning, upgrade, sessions, promotion, repository
        case large, databases, drill, neighbours, throughput

        /// No release may be slower in these than the one before: `--only-releases`.
        static let besideReleases: [Part] = [.switchover, .crash, .boot, .rejoin, .idle]
    }

    private var runs = 3
    private var idle: Duration = .seconds(60)
    private var leases = ["5s", "1s"]
    private var copies = CopyBench()
    private var backups = BackupBench()
    private var large = LargeBench()
    private var commits = CommitBench()
    /// Only those faults that have it in their name.
    private var wanted = ""
    private var proxy = ProxyBench()
    private var builds = Builds()
    /// All when nil.
    private var only: [Part]?
    private static let timeout: Duration = .seconds(90)

    init(_ words: [String]) throws {
        var rest = words[...]
        while let word = rest.popFirst() {
            if word.hasPrefix("--only-"), let part = Part(rawValue: String(word.dropFirst(7))) {
                only = [part]
                continue
            }
            if word == "--only-releases" {
                only = Part.besideReleases
                continue
            }
            if word == "--against", let directory = rest.popFirst() {
                try builds.add(releaseIn: directory)
                continue
            }
            if word == "--product", let key = rest.popFirst() {
                large.products = large.products.filter { $0.hasPrefix(key) }
                continue
            }
            if word == "--fault", let part = rest.popFirst() {
                wanted = part
                continue
            }
            if word == "--load", let part = rest.popFirst() {
                (proxy.wanted, only) = (part, only ?? [.proxy])
                continue
            }
            switch (word, rest.popFirst().flatMap { Int($0) }) {
            case ("--runs", let number?): runs = number
            case ("--idle", let seconds?): idle = .seconds(seconds)
            case ("--database", let megabytes?): (copies.database, large.megabytes) = (megabytes, megabytes)
            case ("--backup", let megabytes?): backups.megabytes = megabytes
            default: throw LabError("bench \(Bench.usage), not '\(word)'")
            }
        }
        copies.runs = runs
        commits.runs = runs
        backups.runs = runs
        proxy.runs = runs
        large.runs = runs
    }

    private static let usage =
        "takes --runs NUMBER, --fault WORD, --load WORD, --idle SECONDS, --database MB, "
        + "--backup MB, --product WORD, --against DIRECTORY, --only-releases, and "
        + Part.allCases.map { "--only-\($0)" }.joined(separator: ", ")

    func run() throws {
        if !wanted.isEmpty { return try runFaults() }
        let named = BenchmarkLoad(rawValue: proxy.wanted)
        let loads = BenchmarkLoad.allCases.filter { named == nil || $0 == named }
        let outages = OutageBench(runs: runs, builds: builds, loads: loads)
        for part in only ?? Part.allCases {
            switch part {
            case .commits: try commits.measure()
            case .proxy: try proxy.measure()
            case .addresses: try proxy.measureWithAddressRules()
            case .returns: try proxy.measureReturns()
            case .checks: try CheckBench().measure()
            case .moves: try MoveBench().measure(runs: runs)
            case .moving: try MovingBench().measure(runs: runs)
            case .drill: try DrillBench().measure(runs: runs)
            case .promotion: try PromotionBench().measure(runs: runs)
            case .sessions: try SessionBench(runs: runs).measure()
            case .neighbours: try NeighbourBench(runs: runs).measure()
            case .tuning: try TuningBench(runs: runs).measure()
            case .upgrade: try UpgradeBench(runs: runs).measure()
            case .large where only == nil:
                printLine("\nThe large database is left to `make bench PART=large`.")
            case .large: try large.measure()
            case .throughput: try ThroughputBench(runs: runs, wanted: proxy.wanted).measure()
            case .databases: try IdleBench(span: idle, builds: builds).measureManyDatabases()
            case .faults: try runFaults()
            case .idle: try IdleBench(span: idle, builds: builds).measure()
            case .rejoin: try RejoinBench(runs: runs, builds: builds, loads: loads).measure()
            case .switchover: try outages.measureSwitchovers()
            case .crash: try outages.measureCrashes()
            case .boot: try outages.measureBoots()
            case .warmth: try WarmthBench().measure()
            case .copies: try copies.measureClones()
            case .tls:
                try commits.measureTLS()
                try copies.measureTLS()
            case .backups where try !Machine().canBackUp, .archive where try !Machine().canBackUp,
                .repository where try !Machine().canBackUp:
                printLine(
                    "\nBackups are left out: they need a pgBackRest that knows this version of Postgres.")
            case .backups:
                try backups.measure()
                try measureArchiving()
            case .repository: try copies.measureRepository()
            case .archive: try ArchiveBench().measure()
            }
        }
    }

    private func measureArchiving() throws {
        let lease = leases[0]
        printLine(
            "\nTime without an acknowledged write, with and without a backup repository (lease \(lease)):")
        let faults = faults.filter { ["machine lost", "switchover"].contains($0.name) }
        let without = try measureCluster(lease: lease, faults)
        let with = try measureCluster(lease: lease, faults, archives: true)
        var table = Table(["fault", "archiving", "not archiving", "ratio"])
        for fault in faults {
            guard let with = with[fault.name], let without = without[fault.name] else { continue }
            let ratio = with.median.seconds / without.median.seconds
            table.add([fault.name, "\(with)", "\(without)", ratio.rounded(toPlaces: 2)])
        }
        printLine(table.text)
    }

    private func runFaults() throws {
        printLine(
            "Time without an acknowledged write: three applications, one per node's 5432, each writing every")
        printLine("\(Writer.beat.forPeople); medians of \(runs) runs (all runs in brackets).\n")
        let floor = Series(try measureFloor())
        printLine("raw floor (plain Postgres: kill -9 of all, pg_promote() at once): \(floor)\n")
        var table = Table(["fault"] + leases.flatMap { ["lease \($0)", "x floor"] })
        var columns: [[String: Series]] = []
        let faults = faults.filter { wanted.isEmpty || $0.name.contains(wanted) }
        for lease in leases {
            let onDisks = faults.filter(\.needsDisks)
            var found = try measureCluster(lease: lease, faults.filter { !$0.needsDisks })
            if HangingDisk.isPossible, !onDisks.isEmpty {
                found.merge(try measureCluster(lease: lease, onDisks)) { $1 }
            }
            columns.append(found)
        }
        for fault in faults {
            table.add([fault.name] + columns.flatMap { cells($0[fault.name], floor) })
        }
        printLine(table.text)
    }

    // MARK: Faults

    private var faults: [Fault] {
        [
            Fault(
                name: "machine lost", inflict: timed { _, node in try node.losePower() },
                repair: { _, node in try node.returnPower() }),
            Fault(
                name: "primary isolated", inflict: timed { _, node in try node.cut(.everything) },
                repair: { _, node in try node.heal() }, needsCables: true, replaces: true),
            Fault(name: "postmaster killed", inflict: timed { _, node in try node.kill(.postmaster) }),
            Fault(
                name: "agent killed, started again",
                inflict: timed { _, node in
                    try node.kill(.agent)
                    try node.start()
                }),
            Fault(
                name: "agent killed for good", inflict: timed { _, node in try node.kill(.agent) },
                repair: { _, node in try node.start() }, replaces: true),
            Fault(
                name: "agent stopped", inflict: timed { _, node in try node.signal(SIGSTOP, .agent) },
                repair: { _, node in try node.signal(SIGCONT, .agent) }, replaces: true),
            Fault(
                name: "postmaster stopped",
                inflict: timed { _, node in try node.signal(SIGSTOP, .postmaster) }, replaces: true),
            Fault(
                name: "switchover",
                inflict: timed { _, node in
                    let outcome = try node.command("switchover")
                    if outcome.status != 0 { throw LabError("switchover: \(outcome.error)") }
                }),
            Fault(
                name: "all were off, second is up", inflict: coldStart,
                repair: { cluster, node in try cluster.others(than: node).last?.returnPower() },
                isDark: true),
        ] + diskFaults
    }

    func timed(_ body: @escaping (Cluster, ClusterNode) throws -> Void) -> (Cluster, ClusterNode) throws ->
        Moment
    {
        { cluster, node in
            let start = Moment.current
            try body(cluster, node)
            return start
        }
    }

    /// All lose their power; the last primary is back and waits. Begins when another one comes.
    private func coldStart(_ cluster: Cluster, _ primary: ClusterNode) throws -> Moment {
        try cluster.nodes.losePower()
        try primary.returnPower()
        try cluster.until("\(primary.name) is up", within: Bench.timeout) {
            (try? primary.get("/liveness"))?.status == 200
        }
        let start = Moment.current
        try cluster.others(than: primary).first?.returnPower()
        return start
    }

    // MARK: Measuring

    private func measureCluster(lease: String, _ faults: [Fault], archives: Bool = false) throws -> [String:
        Series]
    {
        if faults.isEmpty { return [:] }
        let needsDisks = faults.contains(where: \.needsDisks)
        let cluster = try Cluster(Cluster.Options(settings: ["lease_duration": lease], volumes: needsDisks))
        let disks = needsDisks ? try giveDisks(to: cluster) : []
        defer { for disk in disks { try? disk.remove() } }
        try cluster.start()
        try cluster.until(cluster.isWhole, within: Bench.timeout)
        try Writer.prepare(try cluster.primary().entrance)
        if archives {
            try cluster.configureBackups(Cluster.noSchedule)
            try cluster.primary().demand(["backup", "create"], within: Bench.timeout)
        }
        var found: [String: Series] = [:]
        for fault in faults where !fault.needsCables || cluster.network != nil {
            for _ in 0..<runs {
                let gap = try measure(fault, cluster)
                found[fault.name, default: Series()].add(gap)
                printLine("  lease \(lease), \(fault.name): \(gap.forPeople)")
            }
        }
        try cluster.destroy()
        return found
    }

    private func measure(_ fault: Fault, _ cluster: Cluster) throws -> Duration {
        try cluster.until(cluster.isWhole, within: Bench.timeout)
        let writer = Writer(through: cluster.entrances)
        try writer.start()
        defer { writer.stop() }
        try cluster.until("the writer writes") { writer.count > 200 }
        let node = try cluster.primary()
        let start = try fault.inflict(cluster, node)
        if fault.replaces {
            try cluster.until(
                .primary(isNot: node.name), seenBy: cluster.others(than: node), within: Bench.timeout)
        }
        try cluster.until("writes come back", within: Bench.timeout) {
            writer.acknowledged.last.map { .current - $0.at < .milliseconds(200) } == true
                && Moment.current - start > .seconds(3)
        }
        let back = writer.acknowledged.map(\.at).filter { $0 >= start }.min() ?? .current
        let gap = fault.isDark ? back - start : writer.longestGap(since: start).length
        try fault.repair(cluster, node)
        return gap
    }

    private func measureFloor() throws -> [Duration] {
        try (0..<runs).map { _ in
            let pair = try PlainPostgresPair(.replicated)
            let writer = Writer(through: [pair.first.endpoint, pair.second.endpoint])
            try writer.start()
            defer { writer.stop() }
            let deadline = Moment.current + Bench.timeout
            while writer.count < 100, .current < deadline { usleep(10_000) }
            let start = Moment.current
            try pair.losePower(pair.first)
            try pair.second.promote()
            let before = writer.count
            while writer.count < before + 50, .current < deadline { usleep(10_000) }
            return writer.longestGap(since: start).length
        }
    }

    private func cells(_ series: Series?, _ floor: Series) -> [String] {
        series.map { ["\($0)", $0.ratio(to: floor)] } ?? ["needs root", "-"]
    }
}

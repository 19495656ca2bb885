import Lab

/// `matriarch-lab compare`: the same faults for Matriarch, Patroni and repmgr, one after the other.
///
/// Clients write at each member's own Postgres, so that nobody's way of finding the primary counts.
struct Compare {
    private struct Entry {
        var name: String
        /// What differs from how it comes.
        var mode: String
        var make: () throws -> any Contestant
    }

    private struct Fault {
        var name: String
        var strike: (any Contestant, Int) throws -> Void
        var mend: (any Contestant, Int) throws -> Void = { _, _ in }
        /// Another member takes over; what the old one still accepts does not count as being back.
        var replaces = true
    }

    private struct Finding {
        var away: Duration?
        /// Nobody took over, and the old one went on writing.
        var staysPrimary = false
        /// Acknowledged, and not there in the end.
        var lost = 0
        /// How long two members took writes.
        var both = Duration.zero
        /// All three replicate again, without anybody's hands.
        var isWhole = true

        var text: String {
            guard let away else {
                return staysPrimary ? "it stays primary" : "no writes within \(Compare.patience.forPeople)"
            }
            var notes: [String] = []
            if both > .zero { notes.append("two primaries for \(both.forPeople)") }
            if lost > 0 { notes.append("\(lost) lost") }
            if !isWhole { notes.append("not whole after \(Compare.returning.forPeople)") }
            return away.forPeople + (notes.isEmpty ? "" : " (\(notes.joined(separator: ", ")))")
        }
    }

    private var wanted = ""
    private var wantedFault = ""
    private var runs = 1
    fileprivate static let patience: Duration = .seconds(150)
    /// For a member that comes back: a rewind that fails and a new copy fit into it.
    fileprivate static let returning: Duration = .seconds(120)
    /// How long clients go on before what is away returns.
    private static let apart: Duration = .seconds(10)

    init(_ words: [String]) throws {
        var rest = words[...]
        while let word = rest.popFirst() {
            switch (word, rest.popFirst()) {
            case ("--only", let name?): wanted = name
            case ("--fault", let name?): wantedFault = name
            case ("--runs", let number?) where Int(number) ?? 0 > 0: runs = Int(number) ?? 1
            default:
                throw LabError("compare takes --only NAME, --fault WORD and --runs NUMBER, not '\(word)'")
            }
        }
    }

    private let entries = [
        Entry(name: "Matriarch", mode: "as it comes: lease 5 s, commits wait for one standby") {
            try HerdContestant()
        },
        Entry(name: "Matriarch, quick", mode: "lease 1 s") { try HerdContestant(["lease_duration": "1s"]) },
        Entry(name: "Patroni", mode: "as it comes: ttl 30, loop_wait 10, asynchronous") {
            try PatroniCluster(PatroniCluster.Settings(), on: BareMachines(3)).start()
        },
        Entry(
            name: "Patroni, quick",
            mode: "ttl 20, loop_wait 1, retry_timeout 3, primary_start_timeout 0, synchronous_mode"
        ) {
            var settings = PatroniCluster.Settings.synchronous
            (settings.ttl, settings.retryTimeout, settings.startTimeout) = (20, 3, 0)
            return try PatroniCluster(settings, on: BareMachines(3)).start()
        },
        Entry(name: "repmgr", mode: "automatic failover, 6 attempts 10 s apart, asynchronous") {
            try Compare.repmgr(RepmgrCluster.Settings())
        },
        Entry(name: "repmgr, quick", mode: "3 attempts 1 s apart, primary_visibility_consensus") {
            try Compare.repmgr(.quick)
        },
    ]

    private static func repmgr(_ settings: RepmgrCluster.Settings) throws -> RepmgrCluster {
        var settings = settings
        settings.hasSSH = true
        return try RepmgrCluster(settings, on: BareMachines(3))
    }

    private let faults = [
        Fault(name: "switchover", strike: { try $0.switchOver(from: $1) }, replaces: false),
        Fault(name: "postmaster killed", strike: { try $0.killPostmaster($1) }, replaces: false),
        Fault(name: "machine lost", strike: { try $0.losePower($1) }, mend: { try $0.returnPower($1) }),
        Fault(name: "primary isolated", strike: { try $0.isolate($1) }, mend: { try $0.heal($1) }),
        Fault(
            name: "agent killed for a while", strike: { try $0.killAgent($1) },
            mend: { try $0.startAgent($1) }),
    ]

    func run() throws {
        say("Time until clients can write again; three members on this machine, \(runs) run(s) each.\n")
        let packages = ["postgresql-15", "patroni", "etcd-server", "postgresql-15-repmgr"]
        say(try Tool.attempt(["dpkg-query", "--show"] + packages).output)
        for entry in chosen { say("\(entry.name): \(entry.mode)") }
        say("")
        var table = Table([""] + chosenFaults.map(\.name))
        for entry in chosen { table.add([entry.name] + (try measure(entry))) }
        say("\n" + table.text)
    }

    private var chosen: [Entry] { entries.filter { wanted.isEmpty || $0.name.hasPrefix(wanted) } }

    private var chosenFaults: [Fault] {
        faults.filter { wantedFault.isEmpty || $0.name.contains(wantedFault) }
    }

    /// A cluster that does not become whole again by itself is made anew for the next fault.
    private func measure(_ entry: Entry) throws -> [String] {
        var cluster: (any Contestant)?
        return try chosenFaults.map { fault in
            var findings: [String] = []
            for _ in 0..<runs {
                // A member that can't follow looks for a moment as if it did, each time it tries.
                if let used = cluster, (try? used.doors.onlyPrimary(within: Compare.apart)) == nil {
                    say("\(entry.name) has not stayed whole after the last fault")
                    cluster = nil
                }
                let present = try cluster ?? entry.make()
                let finding = try measure(fault, present)
                findings.append(finding.text)
                cluster = finding.isWhole ? present : nil
                say("\(entry.name), \(fault.name): \(findings.last ?? "")")
            }
            return findings.joined(separator: "; ")
        }
    }

    private func measure(_ fault: Fault, _ cluster: any Contestant) throws -> Finding {
        let old: Int
        do { old = try cluster.doors.onlyPrimary(within: Compare.patience) } catch {
            throw LabError("\(error)\n\(cluster.lastWords)")
        }
        try Writer.prepare(cluster.doors[old])
        let writer = Writer(through: cluster.doors, staysAtStandbys: true)
        try writer.start()
        defer { writer.stop() }
        try until("the writer writes", within: .seconds(10)) { writer.count > 200 }
        let start = Moment.current
        try fault.strike(cluster, old)
        let away = wait(for: fault, writer, cluster.doors[old].node, since: start)
        let staysPrimary = writer.acknowledged.last.map { .current - $0.at < .seconds(1) } ?? false
        pause(Compare.apart)
        try fault.mend(cluster, old)
        let primary = try? cluster.doors.onlyPrimary(within: Compare.returning)
        writer.stop()
        var finding = Finding(away: away, staysPrimary: staysPrimary, isWhole: primary != nil)
        let writes = writer.acknowledged.filter { $0.at > start }
        let (ours, others) = (
            writes.filter { $0.door == cluster.doors[old].node },
            writes.filter { $0.door != cluster.doors[old].node }
        )
        if fault.replaces, let first = others.first, let last = ours.last {
            finding.both = max(.zero, last.at - first.at)
        }
        let door = primary ?? cluster.doors.firstIndex { $0.node == others.last?.door } ?? old
        finding.lost = try writer.lost(readingFrom: cluster.doors[door]).count
        return finding
    }

    /// The time from the fault until writes come to an end again, for those who can't reach what it struck.
    private func wait(for fault: Fault, _ writer: Writer, _ old: String, since start: Moment) -> Duration? {
        while .current - start < Compare.patience {
            pause(.milliseconds(50))
            let writes = writer.acknowledged.filter { $0.at > start }
            if fault.replaces {
                if let first = writes.first(where: { $0.door != old }) { return first.at - start }
            } else if let last = writes.last, .current - last.at < .milliseconds(200),
                .current - start > .seconds(3)
            {
                return writer.longestGap(since: start).length
            }
        }
        return nil
    }
}

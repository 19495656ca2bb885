import Glibc
import Lab

/// `make demo`: a cluster from birth to failover and back, told to somebody who runs Postgres.
final class Demo {
    private let keep: Bool
    /// The lines of `matriarch events` that were shown already.
    private var told: Set<Substring> = []
    static let timeout: Duration = .seconds(90)

    init(keep: Bool) { self.keep = keep }

    func run() throws {
        let cluster = try Cluster(Cluster.Options(placement: .loopback))
        try introduce(cluster)
        try cluster.start()
        let view = try cluster.until(cluster.isSettled, within: Demo.timeout)
        chapter(
            "The cluster is up: \(view.primary ?? "nobody") is the primary, the others were cloned from it")
        try show(cluster, "status")
        try showNews(cluster)

        try Writer.prepare(cluster.nodes[0].entrance)
        let writer = Writer(through: cluster.entrances)
        chapter(
            "Three applications write, one through port 5432 of each node, every \(Writer.beat.forPeople)")
        try writer.start()
        try cluster.until("the applications write") { writer.count > 300 }
        tell("\(writer.count) writes acknowledged; whichever node they connect to, they reach the primary.")

        let (lost, killed) = try loseMachine(cluster, writer)
        try bringBack(lost, cluster)
        try switchByCommand(cluster, writer, notTo: lost)
        try switchBySignal(cluster, writer)
        try keepSession(cluster)
        writer.stop()
        try balance(cluster, writer, lost, killed)
        try dropAndRestore(cluster)
        try finish(cluster)
    }

    // MARK: The chapters

    private func introduce(_ cluster: Cluster) throws {
        tell(
            "Matriarch demo: three nodes on this machine, each with a real Postgres, an agent, a guard and a")
        tell("relay, on a loopback address of its own, so that all of them have the real ports:")
        for node in cluster.nodes {
            tell("  \(node.name)  \(node.address)   5432 to the primary, 5433 its own Postgres, 5500 HTTP")
        }
        tell("Everything is below \(cluster.directory) and goes away at the end.")
        chapter("Starting the agents; they find each other, found a cluster and clone it")
    }

    /// - Returns: the node that was lost, and when.
    private func loseMachine(_ cluster: Cluster, _ writer: Writer) throws -> (ClusterNode, Moment) {
        let lost = try cluster.primary()
        let number = lost.processes.count
        chapter("\(lost.name)'s machine is lost: kill -9 of all its \(number) processes at once")
        let start = Moment.current
        try lost.losePower()
        let view = try cluster.until(.primary(isNot: lost.name), within: Demo.timeout)
        try goesOn(cluster, writer)
        tell("\(view.primary ?? "?") is the new primary. \(away(writer, since: start))")
        tell("Most of that is the lease (5 s): until it is over, \(lost.name) might still be writing, for")
        tell("all that the others can know.")
        try show(cluster, "status")
        try showNews(cluster)
        return (lost, start)
    }

    private func bringBack(_ lost: ClusterNode, _ cluster: Cluster) throws {
        chapter("\(lost.name) comes back")
        let back = Moment.current
        try lost.returnPower()
        try cluster.until(.replica(lost.name), within: Demo.timeout)
        tell("\(lost.name) put itself right and is a replica after \((Moment.current - back).forPeople).")
        try showNews(cluster)
    }

    private func switchByCommand(_ cluster: Cluster, _ writer: Writer, notTo lost: ClusterNode) throws {
        let old = try cluster.primary()
        // A node that has just started may still be bound by promises that it made before.
        guard let target = cluster.others(than: old).first(where: { $0 !== lost }) else { return }
        chapter("A planned switchover, by command: matriarch switchover --to \(target.name)")
        let start = Moment.current
        try show(cluster, "switchover", "--to", target.name)
        try cluster.until(.primary(is: target.name), within: Demo.timeout)
        try goesOn(cluster, writer)
        tell(away(writer, since: start))
        try cluster.until(cluster.isSettled, within: Demo.timeout)
        try showNews(cluster)
    }

    private func switchBySignal(_ cluster: Cluster, _ writer: Writer) throws {
        let old = try cluster.primary()
        let pid = old.agentPID.map { String($0) } ?? "?"
        chapter("A switchover by signal: kill -USR1 \(pid), the agent of the primary \(old.name)")
        let start = Moment.current
        try old.signalAgent(SIGUSR1)
        let view = try cluster.until(.primary(isNot: old.name), within: Demo.timeout)
        try goesOn(cluster, writer)
        tell("\(view.primary ?? "?") took over. \(away(writer, since: start))")
        try cluster.until(cluster.isSettled, within: Demo.timeout)
        try show(cluster, "status")
        try showNews(cluster)
    }

    private func keepSession(_ cluster: Cluster) throws {
        chapter("One psql session lives through a switchover")
        try show(cluster, "config", "set", "proxy_sessions=keep")
        let node = try cluster.primary()
        try cluster.until("the proxy keeps new sessions", within: Demo.timeout) {
            let session = try Session(node.entrance, within: Demo.timeout)
            let plan = try node.command("switchover", "--dry-run").output
            return withExtendedLifetime(session) { plan.contains(#/move to the new primary: [1-9]/#) }
        }
        let switchover = "\(cluster.programs["matriarch"]) switchover --config \(node.configurationPath)"
        let lines = [
            "set app.tenant = 'acme'",
            "prepare whereabouts as select inet_server_addr() as server, current_setting('app.tenant')",
            "execute whereabouts", "\\! \(switchover) | tail -n 1", "execute whereabouts",
        ]
        let psql = [
            cluster.machine.postgresBin + "/psql", "-Xaq", "-v", "ON_ERROR_STOP=1", "-h", node.address,
        ]
        let said = try Tool.run(
            cluster.machine.asPostgres + ["env", "PGPASSWORD=\(node.entrance.password)"] + psql + [
                "-U", "postgres",
            ]
                + lines.flatMap { ["-c", $0] }, within: Demo.timeout)
        for line in said.split(whereSeparator: \.isNewline) { tell("    \(line)") }
        tell("The session has another server, and still its setting and its prepared statement.")
        try cluster.until(cluster.isSettled, within: Demo.timeout)
    }

    private func balance(_ cluster: Cluster, _ writer: Writer, _ node: ClusterNode, _ killed: Moment) throws {
        chapter("Was anything lost?")
        let lost = try writer.lost(readingFrom: try cluster.primary().entrance)
        let ages = lost.map { killed - $0.at }.sorted()
        if let youngest = ages.first, let oldest = ages.last {
            let span = oldest == youngest ? "" : "\(oldest.forPeople) to "
            tell("\(lost.count) of \(writer.count) acknowledged writes, all from the end of \(node.name):")
            tell("acknowledged \(span)\(youngest.forPeople) before it was killed.")
        } else {
            tell("Nothing: all of \(writer.count) acknowledged writes are there.")
        }
        tell(
            """
            A standby has caught up, so synchronous_mode = auto has become quorum: a commit returns
            when one of the two standbys has it on disk, and nobody is promoted who could lack it. With
            synchronous_mode = off the last milliseconds of a lost machine would be gone.
            """)
    }

    func finish(_ cluster: Cluster) throws {
        guard keep else {
            chapter("Cleaning up")
            try cluster.destroy()
            return tell("All processes and files of the demo are gone.")
        }
        try cluster.keep()
        chapter("The cluster stays up (KEEP=1). To play with it:")
        for command in commands(cluster) { tell("  \(command)") }
        tell("To stop it and remove everything:")
        tell("  \(Programs.ownPath) stop")
    }

    /// What to type, ready to be copied.
    private func commands(_ cluster: Cluster) -> [String] {
        let (node, other) = (cluster.nodes[0], cluster.nodes[1])
        // With root's HOME, libpq can't look for a client certificate, and goes on without TLS.
        let run = Machine.isRoot ? "setpriv --reuid=postgres --regid=postgres --init-groups --reset-env " : ""
        let ours = ["status --watch", "switchover", "events --follow"].map {
            "\(run)\(cluster.programs["matriarch"]) \($0) --config \(node.configurationPath)"
        }
        let agent = "\(run)\(cluster.programs["matriarchd"]) --config \(other.configurationPath)"
        return ["PGPASSWORD=\(node.entrance.password) psql -h \(node.address) -p 5432 -U postgres"] + ours + [
            "curl http://\(node.address):5500/status",
            "tail -f \(cluster.directory)/pg*/agent.log",
            "kill -9 $(head -1 \(other.dataDirectory)/postmaster.pid)   # \(other.name)'s Postgres",
            "kill \(other.agentPID ?? 0)   # stops \(other.name); to start it again:",
            "\(agent) >> \(other.logPath) 2>&1 &",
        ]
    }

    // MARK: Telling

    /// Waits until every application had some writes acknowledged again.
    func goesOn(_ cluster: Cluster, _ writer: Writer) throws {
        let before = writer.count
        try cluster.until("the applications write again", within: Demo.timeout) {
            writer.count > before + 100
        }
    }

    func away(_ writer: Writer, since start: Moment) -> String {
        "Writes were away for \(writer.longestGap(since: start).length.forPeople)."
    }

    func show(_ cluster: Cluster, _ words: String...) throws { try show(cluster, words) }

    func show(_ cluster: Cluster, _ words: [String]) throws {
        tell("$ matriarch \(words.joined(separator: " "))")
        for line in try lines(cluster, words) { tell("    \(line)") }
    }

    /// What `matriarch events` has had to say since the last time.
    private func showNews(_ cluster: Cluster) throws {
        tell("$ matriarch events\(told.isEmpty ? "" : "   (what is new)")")
        for line in try lines(cluster, ["events"]) where told.insert(line).inserted { tell("    \(line)") }
    }

    private func lines(_ cluster: Cluster, _ words: [String]) throws -> [Substring] {
        guard let node = cluster.nodes.first(where: { $0.agentPID != nil }) else {
            throw LabError("no agent is running")
        }
        return try node.demand(words, within: Demo.timeout).split(whereSeparator: \.isNewline)
    }

    func chapter(_ title: String) { printLine("\n== \(title)") }
    func tell(_ text: String) { printLine(text) }
}

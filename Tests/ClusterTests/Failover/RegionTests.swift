import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Regions", .tags(.regions), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct RegionTests {
        /// Six nodes keep each other waiting on a small machine.
        private static let lease: Duration = .seconds(4)
        /// What the command allows itself.
        private static let moveTime: Duration = .seconds(150)

        @Test("The leadership moves to another region under pgbench, and back; nothing is lost")
        func thereAndBack() throws {
            // Led from ams, commits go on counting standbys in scl: the move is over all the same.
            try trial(["synchronous_regions": "scl"]) { cluster, trial in
                try PgBench.prepare(try cluster.primary().entrance, scale: 1)
                let load = try SteadyLoad(through: cluster.entrances, perSecond: 20)
                defer { load.stop() }
                try Self.thinkAgain(cluster)
                for (region, target, copies) in [("ams", "pg6", 5), ("scl", "pg2", 2)] {
                    let begun = Moment.current
                    let outcome = try cluster.nodes[4].order(
                        "region", "move", region, "--to", target, within: Self.moveTime)
                    #expect(outcome.output.contains("region \(region) is complete: \(target) "))
                    try cluster.until(Self.isLed(from: region, copies: copies), within: Arena.timeout)
                    try trial.writesGoOn()
                    let gap = trial.writer.longestGap(since: begun).length
                    print("region move to \(region): clients waited \(gap)")
                    let again = try cluster.nodes[1].command("region", "move", region)
                    #expect(again.status == 0 && again.output.contains("already"), "\(again.error)")
                    try cluster.until(cluster.isWhole, within: Arena.timeout)
                }
                load.stop()
                #expect(try SteadyLoad.booksBalance(at: try cluster.primary().entrance))
                try Self.changePlaces(cluster)
                try trial.expectNothingLost()
            }
        }

        /// Neither a dry run nor a move that is called off changes anything.
        private static func thinkAgain(_ cluster: Cluster) throws {
            let (primary, node) = (try cluster.primary(), cluster.nodes[4])
            // A member does not stream, and so gets no vote, while it changes to its cascading standby.
            try cluster.until("the plan names all members in ams") {
                try node.order("region", "move", "ams", "--dry-run").output
                    .contains("the voters will be pg4, pg5, pg6")
            }
            // Its checkpoint does not end while the checkpointer is stopped.
            let session = try Session(primary.database, within: .seconds(10))
            let who = "select pid from pg_stat_activity where backend_type = 'checkpointer'"
            let checkpointer = try #require(try session.value(who).flatMap { Int32($0) })
            kill(checkpointer, SIGSTOP)
            defer { kill(checkpointer, SIGCONT) }
            try node.order("region", "move", "ams", "--no-wait")
            try cluster.until("it is called off") { try node.command("failover", "--abort").status == 0 }
            kill(checkpointer, SIGCONT)
            try cluster.until(isLed(from: "scl"), within: Arena.timeout)
            try node.order("region", "move", "ams", "--dry-run")
            #expect(try cluster.primary().name == primary.name)
        }

        /// A voter and a far member are each started again with the other's `region`: the vote goes along.
        private static func changePlaces(_ cluster: Cluster) throws {
            let primary = try cluster.primary()
            let voter = try #require(cluster.nodes[..<3].first { $0.name != primary.name })
            for (node, region) in [(cluster.nodes[5], "scl"), (voter, "ams")] {
                let copy = try Marked(node)
                #expect(try node.stop() == .status(0))
                try node.configure(["region": region])
                try node.start()
                let isThere = Condition("\(node.name) is in \(region)") { view in
                    view.member(node.name)?.region == region
                }
                try cluster.until(isThere, within: Arena.timeout)
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                #expect(copy.isSameCopy)
            }
            try cluster.until(isLed(from: "scl"), within: Arena.timeout)
            #expect(try cluster.primary().name == primary.name)
        }

        @Test("The link breaks anywhere on the way: the leadership ends up in one place, and nothing is lost")
        func linkLostOnTheWay() throws {
            try trial { cluster, trial in
                let far = Array(cluster.nodes[3...])
                for delay in [400, 900, 1400] {
                    let home = try #require(try cluster.nodes[0].view().primaryRegion)
                    let region = home == "scl" ? "ams" : "scl"
                    try cluster.nodes[0].order("region", "move", region, "--no-wait")
                    let begun = Moment.current
                    // Nothing else may begin meanwhile.
                    let pause = try cluster.nodes[5].command("pause")
                    #expect(pause.status == 75 || pause.status == 1, "\(pause.output)")
                    let back = try cluster.nodes[5].command("region", "move", home)
                    #expect(back.status == 75 && !back.error.isEmpty, "\(back.output)\(back.error)")
                    try cluster.until("it is on its way") { Moment.current - begun > .milliseconds(delay) }
                    for node in far { try node.cut(.everything) }
                    try cluster.until("a lease has passed") {
                        Moment.current - begun > .milliseconds(delay) + Self.lease * 2
                    }
                    for node in far { try node.heal() }
                    try trial.writesGoOn()
                    try cluster.until(cluster.isWhole, within: Arena.timeout)
                    try cluster.until("the move is over, or taken back", within: Arena.timeout) {
                        let view = try cluster.nodes[0].view()
                        return ["scl", "ams"].contains { Self.isLed(from: $0).holds(view) }
                    }
                }
                try trial.expectNothingLost()
            }
        }

        @Test("The link breaks while both regions must agree: nobody writes until it is whole")
        func linkLostBetweenTwoSetsOfVoters() throws {
            try trial { cluster, trial in
                let far = Array(cluster.nodes[3...])
                // So the joint set lasts long enough to be hit.
                try cluster.moveAway(far, by: Self.farAway)
                let (primary, home, cut) = try Self.cutWhileJoint(cluster)
                try cluster.until("some leases have passed") { Moment.current - cut > Self.lease * 3 }
                #expect(try primary.view().primaryRegion == home)
                #expect(trial.writer.acknowledged.allSatisfy { $0.sent < cut + Self.lease })
                try cluster.network?.stretchCable(to: .zero)
                for node in far { try node.heal() }
                try trial.writesGoOn()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        private static let farAway: Duration = .milliseconds(100)

        /// Begins a move and breaks the link once the joint set is proposed. When this test stalls and the
        /// voters are agreed before the cut, the move ends and one in the other direction is tried.
        private static func cutWhileJoint(_ cluster: Cluster) throws -> (
            ClusterNode, home: String, at: Moment
        ) {
            let far = Array(cluster.nodes[3...])
            for (home, region) in [("scl", "ams"), ("ams", "scl"), ("scl", "ams"), ("ams", "scl")] {
                try cluster.until(isLed(from: home), within: Arena.timeout)
                let away = Moment.current
                try cluster.until("TCP has learned the distance") { Moment.current - away > lease * 2 }
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                let primary = try cluster.primary()
                let told = Story(primary)
                try primary.order("region", "move", region, "--no-wait")
                try cluster.until("the joint set is proposed", within: Arena.timeout) {
                    told.since.contains("voters become")
                }
                // At once; a cut takes some programs' time.
                try cluster.network?.stretchCable(to: .seconds(2))
                for node in far { try node.cut(.everything) }
                let cut = Moment.current
                try cluster.until("what was on the cable has arrived") { Moment.current - cut > .seconds(3) }
                if !told.since.contains("voters are now") { return (primary, home, cut) }
                try cluster.network?.stretchCable(to: farAway)
                for node in far { try node.heal() }
            }
            throw LabError("in each move the new voters stood alone although the link was cut")
        }

        @Test("The whole primary region is lost: the other goes on when told, and takes the old one back")
        func primaryRegionLost() throws {
            try trial { cluster, trial in
                let (lost, left) = (Array(cluster.nodes[..<3]), Array(cluster.nodes[3...]))
                let old = try cluster.primary()
                for node in left { try node.cut(.replication) }
                try Session(old.database, within: .seconds(10)).run("create table only_there ()")
                let fault = Moment.current
                try lost.losePower()
                for node in left { try node.heal() }
                try cluster.until("the way out is named", within: Arena.timeout) {
                    try left[0].command("status").output.contains("matriarch quorum force")
                }
                let names = lost.map(\.name).joined(separator: ",")
                let done = try left[0].command(
                    "quorum", "force", "--region", "ams", "--yes", "--without", names)
                #expect(done.status == 0, "\(done.output)\(done.error)")
                try trial.writesGoOn()
                for node in lost { try node.returnPower() }
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                let view = try cluster.until(Self.isLed(from: "ams"), within: Arena.timeout)
                #expect(lost.allSatisfy { view.member($0.name)?.voter == false })
                let kept = try #require(try Files.list(old.dataDirectory + ".diverged").first)
                #expect(try old.command("events", "--all").output.contains(kept))
                // Standbys elsewhere don't count: what had not got there yet is gone, and nothing else.
                try trial.expectLossOnlyAround(fault)
            }
        }

        @Test("200 ms away: the primary region does not notice, and the leadership gets there")
        func acrossTheWorld() throws {
            try trial { cluster, trial in
                let far = Array(cluster.nodes[3...])
                try cluster.moveAway(far, by: .milliseconds(100))
                let away = Moment.current
                try cluster.until("some leases have passed") { Moment.current - away > Self.lease * 3 }
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                // The quickest commit of all: a slow one may have met a busy disk.
                func quickest(_ endpoints: ArraySlice<ClusterNode>) -> Duration? {
                    let names = endpoints.map(\.name)
                    return trial.writer.acknowledged.filter { $0.sent > away && names.contains($0.endpoint) }
                        .map { $0.at - $0.sent }.min()
                }
                let awaited = try cluster.primary().value("show synchronous_standby_names") ?? ""
                #expect(awaited.contains("pg") && !far.contains { awaited.contains($0.name) }, "\(awaited)")
                #expect(try #require(quickest(cluster.nodes[3...])) >= .milliseconds(200))
                let begun = Moment.current
                // The same under its other name, which tells it as any failover.
                let outcome = try cluster.nodes[0].order("failover", "--region", "ams", within: Self.moveTime)
                #expect(outcome.output.contains("NOTICE: STANDBY PROMOTE successful\n"))
                #expect(outcome.output.contains("Failover complete\n"))
                try cluster.until(Self.isLed(from: "ams"), within: Arena.timeout)
                try trial.writesGoOn()
                let gap = trial.writer.longestGap(since: begun).length
                print("region move across 200 ms: clients waited \(gap)")
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        @Test("A lost primary does not end the move: the next one finishes it, or it is taken back")
        func primaryLostOnTheWay() throws {
            try trial { cluster, trial in
                let old = try cluster.primary()
                try cluster.nodes[5].order("region", "move", "ams", "--no-wait")
                try old.losePower()
                try trial.writesGoOn()
                try old.returnPower()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try cluster.nodes[5].order("region", "move", "ams", within: Self.moveTime)
                try cluster.until(Self.isLed(from: "ams"), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        /// What heartbeats, TCP and the other standbys of a far region may add to the WAL of one.
        private static let mostTraffic = 1.1

        @Test("WAL goes to a far region once; a lost cascading standby is replaced, and none is cloned")
        func relay() throws {
            try trial { cluster, trial in
                let (home, far) = (Array(cluster.nodes[..<3]), Array(cluster.nodes[3...]))
                var relay = try Self.relay(of: far, cluster)
                for node in far { try node.countTraffic(from: home) }
                try Self.write(megabytes: 30, cluster, until: far)
                let traffic = try far.map { (name: $0.name, bytes: try $0.countedTraffic()) }
                let first = try #require(traffic.first { $0.name == relay.name }).bytes
                let ratio = Double(traffic.reduce(0) { $0 + $1.bytes }) / Double(first)
                print("to three far members \(first >> 20) MB, \(ratio) of what one takes")
                #expect(first > 30 << 20)
                #expect(ratio < Self.mostTraffic, "\(traffic)")

                let clients = try Undisturbed(trial, through: home)
                let (cut, before) = (Moment.current, try cluster.nodes[0].view())
                for node in far { try node.cut(.some) }
                try cluster.until("packets were lost for some leases") {
                    Moment.current - cut > Self.lease * 2
                }
                try trial.writesGoOn()
                for node in far { try node.cut(.everything) }
                try cluster.until(Self.isLost(far), seenBy: home, within: Arena.timeout)
                try clients.expect("nothing at home waits for them")
                let after = try cluster.nodes[0].view()
                #expect(after.primary == before.primary && after.term == before.term)
                for node in far { try node.heal() }
                relay = try Self.relay(of: far, cluster)

                let marks = try far.map(Marked.init)
                try relay.losePower()
                let left = far.filter { $0.name != relay.name }
                try cluster.until(Self.isRelayed(left), seenBy: home, within: Arena.timeout)
                try Self.write(megabytes: 1, cluster, until: left)
                try relay.returnPower()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try Self.write(megabytes: 1, cluster, until: far)

                // A new primary at home: all follow it without a clone, then get a cascading standby again.
                try cluster.until(Self.isRelayed(far), within: Arena.timeout)
                let old = try cluster.primary()
                let new = try #require(home.first { $0.name != old.name }).name
                let outcome = try old.order("switchover", "--to", new, "--json")
                #expect(outcome.output.contains("\"target\":\"\(new)\""), "\(outcome.output)")
                try Self.write(megabytes: 1, cluster, until: far)
                #expect(marks.map(\.isSameCopy) == [true, true, true])
                try trial.expectNothingLost()
            }
        }

        /// One of them streams from the primary, the others from it.
        private static func isRelayed(_ far: [ClusterNode]) -> Condition {
            let names = far.map(\.name)
            return Condition("\(names) have one relay") { view in
                let upstreams = names.map { view.member($0)?.upstream }
                let direct = zip(names, upstreams).filter { $0.1 == view.primary }
                return direct.count == 1 && upstreams.allSatisfy { $0 == view.primary || $0 == direct[0].0 }
            }
        }

        private static func isLost(_ far: [ClusterNode]) -> Condition {
            let names = far.map(\.name)
            return Condition("\(names) can't be reached") { view in
                names.allSatisfy { view.member($0)?.reachable == false }
            }
        }

        /// From which all others of them stream.
        private static func relay(of far: [ClusterNode], _ cluster: Cluster) throws -> ClusterNode {
            let view = try cluster.until(Self.isRelayed(far), within: Arena.timeout)
            let relay = try #require(far.first { view.member($0.name)?.upstream == view.primary })
            let session = try Session(relay.database, within: .seconds(60))
            try cluster.until("the others stream from \(relay.name)", within: Arena.timeout) {
                let count = "select count(*) from pg_stat_replication where state = 'streaming'"
                return try session.run(count).first?.first == "\(far.count - 1)"
            }
            return relay
        }

        private static func write(megabytes: Int, _ cluster: Cluster, until receivers: [ClusterNode]) throws {
            let primary = try Session(try cluster.primary().database, within: .seconds(60))
            // Rows that are short enough to be written as they are.
            _ = try primary.run(
                """
                drop table if exists load;
                create table load as
                    select repeat(md5(i::text), 32) from generate_series(1, \(megabytes) * 1000) i
                """, within: .seconds(60))
            let end = try #require(try primary.run("select pg_current_wal_lsn()").first?.first ?? nil)
            for node in receivers {
                let session = try Session(node.database, within: .seconds(60))
                try cluster.until("\(node.name) has the log up to \(end)") {
                    try session.run("select pg_last_wal_receive_lsn() >= '\(end)'").first?.first == "t"
                }
            }
        }

        /// - Parameter copies: how many standbys count for commits.
        private static func isLed(from region: String, copies: Int = 2) -> Condition {
            Condition("the leadership is in \(region), where \(copies) copies count") { view in
                let here = view.members.filter { $0.region == region }
                let others = here.map(\.name).filter { $0 != view.primary }
                let voters = view.members.filter(\.voter)
                let counting = view.synchronous.standbys
                return view.writable && view.primaryRegion == region && others.count < here.count
                    && voters.count == 3 && voters.allSatisfy { $0.region == region }
                    && counting.count == copies && others.allSatisfy(counting.contains)
            }
        }

        private func trial(
            _ settings: [String: String] = [:], _ body: (Cluster, Trial) throws -> Void
        ) throws {
            try Arena.makeRoom()
            let always = ["lease_duration": "\(Int(Self.lease.seconds))s", "synchronous_mode": "quorum"]
            var options = Cluster.Options(
                nodes: 6, placement: .best, settings: always.merging(settings) { $1 },
                volumes: Machine.isRoot)
            options.regions = ["scl", "scl", "scl", "ams", "ams", "ams"]
            let cluster = try Cluster(options, programs: Programs(directory: BuiltPrograms.directory))
            try Arena.trial(on: cluster, once: Self.isLed(from: "scl"), body)
        }
    }
}

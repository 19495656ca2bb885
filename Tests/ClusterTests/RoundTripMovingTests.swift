import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("In and out again", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct RoundTripMovingTests {
        @Test("A released cluster is adopted again without a clone, and released once more")
        func adoptedAgain() throws {
            let herd = try Arena.makeHerd(lease: Arena.longLease)
            try herd.story(once: .counted(2)) {
                let primary = try herd.primary()
                let standbys = herd.others(than: primary)
                try primary.order("config", "set", "work_mem=7MB")
                let identity = try identities(herd, primary.entrance)
                for round in 1...2 {
                    let told = try herd.release(on: primary)
                    for node in [primary] + standbys { try node.startAsTold(told[node.name] ?? "") }
                    try herd.expectPlainReplication(from: primary, to: standbys)
                    for node in herd.nodes { #expect(try node.ask(plain: "show work_mem") == "7MB") }
                    if round == 1 { try adopt(herd, primary, from: herd.nodes.map(\.dataDirectory)) }
                    #expect(try identities(herd, primary.entrance) == identity)
                }
                #expect(Files.exists(primary.dataDirectory + "/before-release.2/matriarch.conf"))
            }
        }

        @Test(
            "In from Patroni, a failover, out, and Patroni has all three again",
            .requiresTools("patroni", "etcd"))
        func patroni() throws {
            let herd = try Arena.makeHerd(lease: Arena.longLease)
            let patroni = try PatroniCluster(.synchronous, on: BareMachines(of: herd)).start()
            let first = try patroni.untilWhole()
            try patroni.untilSynchronous(first)
            try Writer.prepare(patroni.doors[first])
            let writer = Writer(through: herd.entrances, every: Writer.beat * 5, staysAtStandbys: false)
            try writer.start()
            defer { writer.stop() }
            try patroni.control(["pause", "--wait"])
            for member in herd.nodes.indices { try patroni.stop(member) }
            let former = herd.nodes[first]
            try adopt(herd, former, from: patroni.machines.all.map(\.dataDirectory))

            try Arena.untilPromisesAreOver(herd, lease: Arena.longLease)
            try former.losePower()
            try herd.until(.primary(isNot: former.name), within: Arena.patience)
            try former.returnPower()
            try herd.until(herd.bearsALoss, within: Arena.patience)
            let primary = try herd.primary()
            let identity = try identities(herd, primary.entrance)
            let told = try herd.release(on: former)
            for node in herd.nodes { try node.startAsTold(told[node.name] ?? "", hasHome: true) }
            try herd.expectPlainReplication(from: primary, to: herd.others(than: primary))

            let leader = try handOver(herd, primary, to: patroni, ledBy: former)
            let before = writer.count
            try herd.until("writes go on", within: Arena.patience) { writer.count > before + 20 }
            #expect(try identities(herd, primary.entrance) == identity)
            try patroni.switchOver(from: leader)
            try herd.until("Patroni has another primary", within: Arena.patience) {
                try patroni.untilWhole() != leader
            }
            #expect(try writer.lost(readingFrom: patroni.doors[try patroni.untilWhole()]).isEmpty)
            try herd.destroy()
        }

        /// The steps of docs/operate/move-out.md.
        ///
        /// - Parameter former: Patroni's last leader, whose name `patronictl` asks for until its key expires.
        /// - Returns: the leader's place.
        private func handOver(
            _ herd: Herd, _ primary: HerdNode, to patroni: PatroniCluster, ledBy former: HerdNode
        ) throws -> Int {
            let leader = try #require(herd.nodes.firstIndex { $0 === primary })
            let remove = "patronictl -c \(patroni.configuration(of: leader)) remove compare"
            let removed = try primary.script(
                "printf 'compare\\nYes I am aware\\n\(former.name)\\n' | \(remove)")
            try #require(removed.status == 0, "\(removed.output)\(removed.error)")
            try patroni.start(leader, data: primary.dataDirectory)
            try herd.until("Patroni leads", within: Arena.patience) {
                try patroni.control(["list"], on: leader).contains("Leader")
            }
            for (member, node) in herd.nodes.enumerated() where member != leader {
                try patroni.start(member, data: node.dataDirectory)
            }
            let slots =
                "select string_agg(slot_name || ':' || active, ' ' order by slot_name) "
                + "from pg_replication_slots"
            let expected = herd.others(than: primary).map { "\($0.name):true" }.joined(separator: " ")
            waitUntil("the standbys use Patroni's slots, and ours are gone", within: Arena.patience) {
                (try? primary.ask(plain: slots)) == expected
            }
            for node in herd.nodes {
                let file = node.dataDirectory + "/postgresql.base.conf"
                #expect(try node.script("sed -i /^synchronous_standby_names/d \(file)").status == 0)
            }
            try #require(try patroni.untilWhole() == leader, "\(patroni.lastWords)")
            try patroni.untilSynchronous(leader)
            return leader
        }

        private func adopt(_ herd: Herd, _ primary: HerdNode, from directories: [String]) throws {
            try herd.bootstrap(from: primary)
            let places = Dictionary(zip(herd.nodes.map(\.name), directories)) { $1 }
            for node in [primary] + herd.others(than: primary) {
                try node.order("adopt", "--stop", places[node.name] ?? "")
                try node.start()
                let joined: Condition = node === primary ? .primary(is: node.name) : .replica(node.name)
                try herd.until(joined, within: Arena.patience)
            }
            try herd.until(herd.bearsALoss, within: Arena.patience)
        }

        /// The system identifier, and of each member a file that a clone would make anew.
        private func identities(_ herd: Herd, _ door: Door) throws -> [String?] {
            let question = "select system_identifier from pg_control_system()"
            return try [Session(door, within: .seconds(20)).value(question)]
                + herd.nodes.map {
                    try Tool.run(["stat", "--format=%i %W", $0.dataDirectory + "/base/1/PG_VERSION"])
                }
        }
    }
}

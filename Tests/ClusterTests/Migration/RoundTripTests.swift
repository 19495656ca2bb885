import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "In and out again", .tags(.migration), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster
    )
    struct RoundTripTests {
        @Test("A released cluster is adopted again without a clone, and released once more")
        func adoptedAgain() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            try cluster.story(once: .counted(2)) {
                let primary = try cluster.primary()
                let standbys = cluster.others(than: primary)
                try primary.order("config", "set", "work_mem=7MB")
                let identity = try identities(cluster, primary.entrance)
                for round in 1...2 {
                    let told = try cluster.release(on: primary)
                    for node in [primary] + standbys { try node.startAsTold(told[node.name] ?? "") }
                    try cluster.expectPlainReplication(from: primary, to: standbys)
                    for node in cluster.nodes { #expect(try node.ask(plain: "show work_mem") == "7MB") }
                    if round == 1 { try adopt(cluster, primary, from: cluster.nodes.map(\.dataDirectory)) }
                    #expect(try identities(cluster, primary.entrance) == identity)
                }
                #expect(Files.exists(primary.dataDirectory + "/before-release.2/matriarch.conf"))
            }
        }

        @Test(
            "In from Patroni, a failover, out, and Patroni has all three again",
            .requiresTools("patroni", "etcd"))
        func patroni() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            let patroni = try PatroniCluster(.synchronous, on: BareMachines(of: cluster)).start()
            let first = try patroni.untilWhole()
            try patroni.untilSynchronous(first)
            try Writer.prepare(patroni.endpoints[first])
            let writer = Writer(through: cluster.entrances, every: Writer.beat * 5, staysAtStandbys: false)
            try writer.start()
            defer { writer.stop() }
            try patroni.control(["pause", "--wait"])
            for member in cluster.nodes.indices { try patroni.stop(member) }
            let former = cluster.nodes[first]
            try adopt(cluster, former, from: patroni.machines.all.map(\.dataDirectory))

            try Arena.untilPromisesAreOver(cluster, lease: Arena.longLease)
            try former.losePower()
            try cluster.until(.primary(isNot: former.name), within: Arena.timeout)
            try former.returnPower()
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            let primary = try cluster.primary()
            let identity = try identities(cluster, primary.entrance)
            let told = try cluster.release(on: former)
            for node in cluster.nodes { try node.startAsTold(told[node.name] ?? "", hasHome: true) }
            try cluster.expectPlainReplication(from: primary, to: cluster.others(than: primary))

            let leader = try handOver(cluster, primary, to: patroni, ledBy: former)
            let before = writer.count
            try cluster.until("writes go on", within: Arena.timeout) { writer.count > before + 20 }
            #expect(try identities(cluster, primary.entrance) == identity)
            try patroni.switchOver(from: leader)
            try cluster.until("Patroni has another primary", within: Arena.timeout) {
                try patroni.untilWhole() != leader
            }
            #expect(try writer.lost(readingFrom: patroni.endpoints[try patroni.untilWhole()]).isEmpty)
            try cluster.destroy()
        }

        /// The steps of docs/operate/move-out.md.
        ///
        /// - Parameter former: Patroni's last leader, whose name `patronictl` asks for until its key expires.
        /// - Returns: the leader's place.
        private func handOver(
            _ cluster: Cluster, _ primary: ClusterNode, to patroni: PatroniCluster, ledBy former: ClusterNode
        ) throws -> Int {
            let leader = try #require(cluster.nodes.firstIndex { $0 === primary })
            let remove = "patronictl -c \(patroni.configuration(of: leader)) remove compare"
            let removed = try primary.script(
                "printf 'compare\\nYes I am aware\\n\(former.name)\\n' | \(remove)")
            try #require(removed.status == 0, "\(removed.output)\(removed.error)")
            try patroni.start(leader, data: primary.dataDirectory)
            try cluster.until("Patroni leads", within: Arena.timeout) {
                try patroni.control(["list"], on: leader).contains("Leader")
            }
            for (member, node) in cluster.nodes.enumerated() where member != leader {
                try patroni.start(member, data: node.dataDirectory)
            }
            let slots =
                "select string_agg(slot_name || ':' || active, ' ' order by slot_name) "
                + "from pg_replication_slots"
            let expected = cluster.others(than: primary).map { "\($0.name):true" }.joined(separator: " ")
            waitUntil("the standbys use Patroni's slots, and ours are gone", within: Arena.timeout) {
                (try? primary.ask(plain: slots)) == expected
            }
            for node in cluster.nodes {
                let file = node.dataDirectory + "/postgresql.base.conf"
                #expect(try node.script("sed -i /^synchronous_standby_names/d \(file)").status == 0)
            }
            try #require(try patroni.untilWhole() == leader, "\(patroni.lastWords)")
            try patroni.untilSynchronous(leader)
            return leader
        }

        private func adopt(_ cluster: Cluster, _ primary: ClusterNode, from directories: [String]) throws {
            try cluster.bootstrap(from: primary)
            let places = Dictionary(zip(cluster.nodes.map(\.name), directories)) { $1 }
            for node in [primary] + cluster.others(than: primary) {
                try node.order("adopt", "--stop", places[node.name] ?? "")
                try node.start()
                let joined: Condition = node === primary ? .primary(is: node.name) : .replica(node.name)
                try cluster.until(joined, within: Arena.timeout)
            }
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
        }

        /// The system identifier, and of each member a file that a clone would make anew.
        private func identities(_ cluster: Cluster, _ endpoint: Endpoint) throws -> [String?] {
            let question = "select system_identifier from pg_control_system()"
            return try [Session(endpoint, within: .seconds(20)).value(question)]
                + cluster.nodes.map {
                    try Tool.run(["stat", "--format=%i %W", $0.dataDirectory + "/base/1/PG_VERSION"])
                }
        }
    }
}

import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "The way out, with faults", .tags(.migration), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct ReleaseFaultTests {
        @Test(
            "An agent that is killed at any step leaves the same files at its next start",
            .requiresTools("strace"))
        func killed() throws {
            let cluster = try Arena.makeCluster()
            try cluster.story(once: .counted(2)) {
                let primary = try cluster.primary()
                let standbys = cluster.others(than: primary)
                // The first step fails here, so this node knows of the release and has done nothing.
                let victim = standbys[0]
                let obstacle = victim.stateDirectory + "/released.new"
                try cluster.machine.makeDirectory(obstacle)
                let told = try primary.order("release", "--yes").output
                #expect(try victim.waitForAgent(within: Arena.timeout) == .status(78))
                #expect(victim.log().contains("the release is not complete"))
                let place = "cd \(victim.directory) && "
                #expect(
                    try victim.script(place + "rmdir \(obstacle) && cp -a state state0 && mv data data0")
                        .status == 0)

                var results: Set<String> = []
                var step = 0
                repeat {
                    step += 1
                    // No step writes into an existing file of the data, so links are as good as copies.
                    let reset = "rm -rf data state && cp -al data0 data && cp -a state0 state"
                    try #require(try victim.script(place + reset).status == 0)
                    let kill = "strace -o /dev/null -e trace=fsync -e inject=fsync:signal=KILL:when=\(step)"
                    if try victim.runAgent(under: kill).status == 0 { step = -step }
                    let (status, log) = try victim.runAgent()
                    try #require(status == 0 || log.contains("was released"), "step \(step): \(log)")
                    let sums =
                        "find data -path data/base -prune -o -path data/pg_wal -prune -o -type f "
                        + "! -name tls_server.pem ! -path '*.tmp/*' -print | sort | xargs cksum; "
                        + "ls state/state.*"
                    results.insert(try victim.script(place + sums).output)
                } while step > 0
                #expect(step < -20 && results.count == 1, "\(-step) steps, \(results.count) results")

                try primary.startAsTold(told)
                for node in standbys { try node.startAsTold(try node.order("release").output) }
                let streaming = "select count(*) from pg_stat_replication where sync_state = 'quorum'"
                try waitUntil("both standbys stream", within: Arena.timeout) {
                    try primary.ask(plain: streaming) == "2"
                }
            }
        }

        @Test("Stopped members are released one by one, and no second primary is")
        func stoppedFirst() throws {
            let cluster = try Arena.makeCluster()
            try cluster.story(once: .counted(2)) {
                let former = try cluster.primary()
                try Arena.untilPromisesAreOver(cluster, lease: Arena.lease)
                try former.losePower()
                try cluster.until(.primary(isNot: former.name), within: Arena.timeout)
                let primary = try cluster.primary()
                try former.heal()
                try expectRefusal(on: former, "is still running, and may promote")
                try former.start()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try cluster.until(.counted(2), within: Arena.timeout)

                let standbys = cluster.others(than: primary)
                // This node's guard, proxy and Postgres run on.
                try standbys[1].signalAgent(SIGKILL)
                try cluster.until("the killed agent is missed") {
                    try primary.view().member(standbys[1].name)?.reachable == false
                }
                for node in [standbys[0], primary] { try node.stop() }
                try expectRefusal(on: primary, "port 5432 of \(standbys[1].name) is open")
                try standbys[1].order("release", "--yes")
                try cluster.until("nothing runs there") { standbys[1].processes.isEmpty }
                for node in [standbys[0], primary] { try expectRefusal(on: node, "--yes", flags: []) }
                #expect(
                    try primary.order("release", "--dry-run").output.contains("there will be two primaries"))
                let signal = standbys[0].dataDirectory + "/standby.signal"
                try Files.move(signal, to: signal + ".away")
                try expectRefusal(on: standbys[0], "last information, the primary is \(primary.name)")
                try Files.move(signal + ".away", to: signal)

                for node in standbys + [primary] {
                    try node.startAsTold(try node.order("release", "--yes").output)
                }
                try cluster.expectPlainReplication(from: primary, to: standbys)
            }
        }

        @Test("A primary that was replaced while it was down is not released beside its released successor")
        func replaced() throws {
            let cluster = try Arena.makeCluster()
            try cluster.story(once: .counted(2)) {
                let former = try cluster.primary()
                try Arena.untilPromisesAreOver(cluster, lease: Arena.lease)
                try former.losePower()
                try cluster.until(.primary(isNot: former.name), within: Arena.timeout)
                let primary = try cluster.primary()
                try expectRefusal(on: primary, "\(former.name) can't be reached")
                for node in cluster.others(than: former) where node !== primary { try node.stop() }
                try primary.stop()
                try primary.startAsTold(try primary.order("release", "--yes").output)
                try former.heal()
                try expectRefusal(on: former, "a primary answers on that port")
            }
        }

        @Test("A primary that has handed over is released only as a standby")
        func handedOver() throws {
            let cluster = try Arena.makeCluster()
            try cluster.story(once: .counted(2)) {
                let former = try cluster.primary()
                try former.stop()
                try cluster.until(.primary(isNot: former.name), within: Arena.timeout)
                let primary = try cluster.primary()
                for node in cluster.others(than: former) where node !== primary { try node.stop() }
                try primary.stop()
                try expectRefusal(on: former, "create standby.signal")
                try cluster.machine.write("", to: former.dataDirectory + "/standby.signal")
                for node in cluster.nodes {
                    try node.startAsTold(try node.order("release", "--yes").output)
                    #expect(
                        try node.ask(plain: "select pg_is_in_recovery()") == (node === primary ? "f" : "t"))
                }
            }
        }

        @Test("The primary of a released cluster opens as one, although it was last started as a standby")
        func frozenPrimary() throws {
            let cluster = try Arena.makeCluster()
            try cluster.story(once: .counted(2)) {
                let primary = try cluster.primary()
                let (standbys, data) = (cluster.others(than: primary), primary.dataDirectory)
                try cluster.machine.makeDirectory(primary.stateDirectory + "/released.new")
                for node in standbys { try node.order("release", "--yes") }
                #expect(try primary.waitForAgent(within: Arena.timeout) == .status(78))
                let control = "\(primary.postgresBin)/pg_ctl -D \(data) -l \(data).log"
                let frozen = try primary.script(
                    "rmdir \(primary.stateDirectory)/released.new && touch \(data)/standby.signal && "
                        + "\(control) -o '-k \(data) -p 5433 -c max_wal_senders=100' start && \(control) stop"
                )
                try #require(frozen.status == 0, "\(frozen.error)")
                for node in [primary] + standbys { try node.startAsTold(try node.order("release").output) }
                let streaming = "select count(*) from pg_stat_replication where sync_state = 'quorum'"
                try waitUntil("both standbys stream") { try primary.ask(plain: streaming) == "2" }
                _ = try primary.ask(plain: "create table written()")
            }
        }

        @Test("A witness just ends, and WAL still reaches the repository")
        func witnessAndArchive() throws {
            let cluster = try Arena.makeCluster(settings: ["synchronous_mode": "quorum"])
            let witness = cluster.nodes[2]
            try witness.configure(["node_kind": "witness", "postgres_bin_directory": "/nonexistent"])
            try cluster.wrapPgBackRest(cluster.machine.pgBackRest, in: "")
            try cluster.story(once: .counted(1)) {
                let primary = try cluster.primary()
                let standby = try #require(cluster.others(than: primary).first { $0 !== witness })
                try cluster.configureBackups(Cluster.noSchedule)
                let told = try cluster.release(on: witness)
                #expect(try witness.runAgent().status == 78)
                for node in [primary, standby] {
                    #expect(try node.script("rm -r \(node.runtimeDirectory)").status == 0)
                    try node.startAsTold(told[node.name] ?? "")
                }
                try cluster.expectPlainReplication(from: primary, to: [standby])
                #expect(try primary.ask(plain: "select count(*) from pg_replication_slots") == "1")
                let segment = try #require(
                    try primary.ask(plain: "select pg_walfile_name(pg_switch_wal() - 1)"))
                try cluster.until("the segment is archived") {
                    try !cluster.repositoryFiles(segment + "-*").isEmpty
                }
                let command = try #require(told[primary.name]?.firstMatch(of: #/\S+ --config.*/#)).0
                #expect(command.hasPrefix(cluster.directory + "/pgbackrest "))
                let backup = try primary.script(String(command))
                #expect(backup.status == 0, "\(backup.output)\(backup.error)")
            }
        }

        private func expectRefusal(on node: ClusterNode, _ words: String, flags: [String] = ["--yes"]) throws
        {
            let outcome = try node.command(["release"] + flags)
            #expect(outcome.status == 1 && outcome.error.contains(words), "\(outcome.output)\(outcome.error)")
            #expect(!Files.exists(node.stateDirectory + "/released"))
            #expect(Files.exists(node.dataDirectory + "/matriarch.conf"))
        }
    }
}
